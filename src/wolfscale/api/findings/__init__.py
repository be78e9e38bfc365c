"""Findings are alerts: they state what is wrong with a cluster and what to do, from one node's view.

Each check is a pure function from `seen.Seen` to its findings, whose words are in `texts`. To add a check,
write it in one of these modules, list it in `checks.CHECKS`, and add its alert to `texts`. `make reference`
then writes the alert into docs/alerts.md.

`headline` sums the findings up. The dashboard shows that summary and judges nothing itself.
"""
