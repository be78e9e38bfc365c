"""Members report the status of their databases to each other, and this package decides what follows.

`notice` defines that status, and `cluster` is the view of the node and its peers. From these, `steps` decides
what a server does next, `candidates` which member can be the donor of a clone, `ranking` which member is best
placed to lead, and `succession` when a leader transfers leadership. `backlog` measures a replica's lag for
the ranking. None of these modules does I/O.
"""
