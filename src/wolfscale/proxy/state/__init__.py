"""This package tracks a session's state, to replay it on new connections and to route statements."""
