"""The log as replication sees it.

`interface` is what a log must offer, `fragments` what its entries hold of event groups. `group_reader` reads
whole groups; `positions`, `start_position` and `gtid_position` find where one stands. `file_names` names the
primaries' binlog files, and `file_positions` finds a position in them.
"""
