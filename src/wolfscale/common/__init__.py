"""Every package may use these: logs, tasks, reports, the leader's orders and unique ids."""
