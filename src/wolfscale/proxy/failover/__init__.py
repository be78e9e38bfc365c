"""This package carries a session's statement and transaction over the loss of their leader."""
