"""This package tracks a session's state, to restore it on new connections and to route statements."""
