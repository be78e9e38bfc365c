"""Findings are alerts: they state what is wrong with a cluster and what to do, from one node's view.

Each check is a pure function from `seen.Seen` to its findings, in `cluster`, `databases`, `failover` or
`machines`. To add a check, write it there and list it in `checks.CHECKS`. docs/troubleshooting.md lists the
findings for operators.
"""
