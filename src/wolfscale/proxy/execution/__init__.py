"""This package chooses a server for each statement, runs it, and applies the response to the session."""
