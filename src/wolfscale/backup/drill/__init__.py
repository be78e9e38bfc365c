"""A drill proves that a store can be restored, on a copy that it removes again; see ../DESIGN.md."""
