"""Every process is watched by another, which ends it if it hangs; `host.hangs` has the rule."""
