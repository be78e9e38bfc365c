"""These modules compare the members' data at one position of the log, and decide whose is right."""
