"""The proxy rewrites some statements before it sends them to MariaDB (pure, except for fetching ids)."""
