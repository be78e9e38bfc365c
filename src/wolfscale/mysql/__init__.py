"""This package implements MariaDB's client/server protocol: packets, login, commands, results and a client.

The package knows the wire format of both ends, and nothing about clusters: other packages decide which server
gets which statement. Only `transport`, `client` and the modules that build on them do I/O (on trio
streams); the rest are pure functions and small state machines that are fed bytes. Binlog events are in
`wolfscale.mysql.binlog`.

Importing this package imports none of its modules.
"""
