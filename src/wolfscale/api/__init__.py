"""This package is a node's HTTP API: status, data, pages, access control, and a client. See DESIGN.md."""
