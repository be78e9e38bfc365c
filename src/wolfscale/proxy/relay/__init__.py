"""The relay is the proxy's fast path: it forwards commands and responses without waking a session's task."""
