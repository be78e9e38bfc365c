"""MariaDB's client/server protocol: packets, login, commands, results, and an async client.

Knows the bytes, from both ends, and nothing about clusters: who asks what of which server is decided
elsewhere. Only `transport`, `server`, `client` and what builds on it do input and output (trio streams); the
rest are pure functions and small state machines that are fed bytes. The binary log's events are in
`wolfscale.mysql.binlog`.

Importing this package imports none of them.
"""
