"""These names define an administrator, both for the code that creates accounts and for the proxy."""

# A grant on one schema beats a grant on a pattern, whatever it allows (MariaDB's acl_get takes the most
# specific row of mysql.db alone). So a grant on each of these takes a pattern's privileges away there.
SHIELDED = ("mysql", "wolfscale", "sys")
"""These are MariaDB's and the cluster's own schemas, in which no client account may change anything."""

ADMINISTRATOR_PRIVILEGES = ("SELECT", "CREATE USER", "PROCESS", "RELOAD")
"""An account is an administrator if it has these global privileges WITH GRANT OPTION."""
