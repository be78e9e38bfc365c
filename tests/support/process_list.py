"""A server's own process list has the proxy's tag after some writes."""

AS_SENT = "REGEXP_REPLACE(info, ' # wolfscale [0-9a-f]+$', '')"
"""This expression is the column INFO as the statement's client has sent it."""
