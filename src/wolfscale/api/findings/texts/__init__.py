"""These modules have the words of all alerts, for the checks and for docs/alerts.md.

Each enumeration is a section of that page, and the order of its members is the order of the entries.
"""
