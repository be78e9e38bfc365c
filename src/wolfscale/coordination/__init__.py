"""Members agree here on what needs both Raft and their databases: notices, leadership, ids and retention."""
