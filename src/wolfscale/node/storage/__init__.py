"""This package keeps the Raft log and the hard state on disk, in a thread of its own."""
