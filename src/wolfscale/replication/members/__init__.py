"""What members tell each other of their databases, and what follows from it.

`notice` is what they tell, `cluster` the view of the node and its peers. From these `steps` decides what a
server does next, `candidates` who can give a copy, `ranking` who is best placed to lead, and `succession`
when a leader gives way. `backlog` measures a replica's lag for that. All of these are pure.
"""
