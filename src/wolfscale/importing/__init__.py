"""An import moves databases from a live server into the cluster; DESIGN.md describes its steps."""
