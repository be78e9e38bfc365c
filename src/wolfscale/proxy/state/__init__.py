"""The settings of a session: what a new connection must be told, and what routing goes by."""
