"""Tables of a restored copy are loaded into a new database of the cluster; see ../DESIGN.md."""
