"""These tasks look after the primary's tables and stored programs, by the rules of the proxy."""
