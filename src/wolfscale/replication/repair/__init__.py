"""A member notes what is wrong with its data, applies the log in spite of it, and fetches the leader's rows.

Nothing here changes the server's role or state; `lifecycle.repair_step` does that around a repair.
"""
