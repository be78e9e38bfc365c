"""This package stores binlog event groups in the replicated log and finds them again.

`interface` defines what a log must offer, and `fragments` how event groups are stored in its entries.
`group_reader` reads whole groups, and `written_groups` finds the groups that one connection committed.
`positions`, `start_position` and `gtid_position` locate groups and replica positions. `file_names` names the
primaries' binlog files, and `file_positions` finds a position in them.
"""
