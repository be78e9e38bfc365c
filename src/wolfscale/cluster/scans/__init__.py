"""The leader's node searches its MariaDB for what the operator must know of, or what is left over."""
