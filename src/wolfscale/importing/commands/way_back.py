"""After an import, the old server can follow the cluster, so that applications could return to it (pure)."""

import re

from wolfscale.importing.records import Plan
from wolfscale.mysql.literals import literal

ACCOUNT = "way_back"
PASSWORD = "THE PASSWORD"
SERVER_ID = 1_000_001
"""The cluster writes under its terms as server ids, and a replica leaves out what has its own."""


def settings(plan: Plan) -> dict[str, str | int]:
    """Return the old server's global variables, which its my.cnf needs too."""
    tables = ",".join(re.sub(r"([\\_%])", r"\\\1", name) + ".%" for name in plan.databases)
    return {
        "read_only": 1,
        "event_scheduler": "OFF",
        "server_id": SERVER_ID,
        "gtid_strict_mode": 0,
        "replicate_wild_do_table": tables,
        # The old server still has the rows of these tables, which the cluster's changes would not fit.
        **({"replicate_ignore_table": ",".join(map(str, plan.without_rows))} if plan.without_rows else {}),
    }


def statements(plan: Plan, host: str, port: int, *, tls: bool) -> list[str]:
    """Return the statements that make the old MariaDB a replica of the node with this MySQL port."""
    return [
        *(f"SET GLOBAL {name} = {literal(value)};" for name, value in settings(plan).items()),
        f"SET GLOBAL gtid_slave_pos = {literal(plan.way_back)};",
        f"CHANGE MASTER TO MASTER_HOST={literal(host)}, MASTER_PORT={port}, MASTER_USER={literal(ACCOUNT)}, "
        f"MASTER_PASSWORD={literal(PASSWORD)}, MASTER_USE_GTID=slave_pos, MASTER_SSL={tls:d}, "
        "MASTER_CONNECT_RETRY=5;",
        "START SLAVE;",
    ]
