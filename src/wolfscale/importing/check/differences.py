"""These rules compare the source's version and settings with the cluster's (pure)."""

from collections.abc import Iterator

from wolfscale.importing.check.finding import Finding
from wolfscale.importing.check.servers import Server
from wolfscale.importing.from_mysql import COLLATIONS, sql_mode_of
from wolfscale.mariadb_versions import OLDEST, is_newer, series_name, series_of, shown
from wolfscale.mysql.literals import literal

MYSQL_MAJOR = 8

_NOTICED = (
    "sql_mode",
    "time_zone",
    "character_set_server",
    "collation_server",
    "tx_isolation",
    "explicit_defaults_for_timestamp",
    "lc_time_names",
)
"""Applications notice if these variables differ."""


def version_findings(source: Server, cluster: Server) -> Iterator[Finding]:
    """Yield a finding if the cluster cannot follow the source's version."""
    series = series_of(source.version) or (0,)
    if source.is_mysql and series[0] != MYSQL_MAJOR:
        yield Finding(
            f"the source is MySQL {source.version}, and an import reads only MySQL {MYSQL_MAJOR}",
            "upgrade an older source; from a newer one, load a dump",
        )
    elif not source.is_mysql and series < OLDEST:
        yield Finding(f"the source is {source.version}", f"upgrade it to MariaDB {shown(OLDEST)} or later")
    elif not source.is_mysql and is_newer(source.version, cluster.version):
        yield Finding(
            f"the source is MariaDB {shown(series)}, newer than the cluster's {series_name(cluster.version)}",
            f"upgrade MariaDB on the cluster's nodes to {shown(series)} or later",
        )


def setting_differences(source: Server, cluster: Server) -> Iterator[Finding]:
    """Yield the differences between the settings that an import or the applications would notice."""
    theirs, ours = source.variables, cluster.variables
    if (case := theirs["lower_case_table_names"]) != ours["lower_case_table_names"]:
        yield Finding(
            f"lower_case_table_names is {case} on the source and {ours['lower_case_table_names']} on the "
            "cluster, so a name could mean another table",
            f'make the cluster anew with options = ["--lower-case-table-names={min(int(case), 1)}"] in '
            "[database] of every node",
            # With 2, which Linux lacks, names are compared as with 1.
            blocks=(case == "0") != (ours["lower_case_table_names"] == "0"),
        )
    if source.has_named_zones and not cluster.has_named_zones:
        yield Finding(
            "the source knows time zones by name, and the cluster does not",
            "run `wolfscale time-zones`",
            blocks=False,
        )
    wanted, current = _noticed(source), _noticed(cluster)
    if wanted["time_zone"] == "SYSTEM" and theirs["system_time_zone"] != ours["system_time_zone"]:
        yield Finding(
            f"the source uses its machine's time zone, {theirs['system_time_zone']}, and the cluster's "
            f"machines have {ours['system_time_zone']}",
            "on the cluster: SET GLOBAL time_zone to the name of the source's zone",
            blocks=False,
        )
        del wanted["time_zone"]
    if differing := {name: value for name, value in wanted.items() if value != current[name]}:
        statements = (
            f"SET GLOBAL {name} = {value if value.isdigit() else literal(value)}"
            for name, value in differing.items()
        )
        yield Finding(
            f"applications may notice that the cluster differs from the source in {', '.join(differing)}",
            f"on the cluster, as a superuser: {'; '.join(statements)}",
            blocks=False,
        )


def _noticed(server: Server) -> dict[str, str]:
    variables = {"tx_isolation": server.variables.get("transaction_isolation", ""), **server.variables}
    values = {name: variables.get(name, "") for name in _NOTICED}
    values["wsrep_sync_wait"] = variables.get("wsrep_sync_wait", "0")  # only builds with Galera have it
    if server.is_mysql:
        # MySQL 8 never creates an account by GRANT.
        values["sql_mode"] = f"{sql_mode_of(values['sql_mode'])},NO_AUTO_CREATE_USER"
        values["collation_server"] = COLLATIONS.get(values["collation_server"], values["collation_server"])
    values["sql_mode"] = ",".join(sorted(filter(None, values["sql_mode"].split(","))))
    if values["time_zone"] == "UTC" or (values["time_zone"], variables["system_time_zone"]) == (
        "SYSTEM",
        "UTC",
    ):
        values["time_zone"] = "+00:00"
    return values


def mysql_notes(source: Server) -> Iterator[Finding]:
    """Yield what the operator must know about leaving MySQL."""
    if not source.is_mysql:
        return
    yield Finding(
        "MariaDB lacks MySQL's collations, so "
        + ", ".join(f"{theirs} becomes {ours}" for theirs, ours in COLLATIONS.items()),
        "change the applications that name one; characters newer than Unicode 9 may compare differently",
        blocks=False,
    )
    yield Finding(
        "there is no way back: MySQL cannot replicate from the cluster",
        "try the applications on a trial import first",
        blocks=False,
    )
    if source.variables.get("default_collation_for_utf8mb4", "utf8mb4_0900_ai_ci") not in COLLATIONS:
        yield Finding(
            "the source has its own default_collation_for_utf8mb4, which the import does not apply to DDL",
            "until the import is finished, write COLLATE wherever DDL names utf8mb4",
            blocks=False,
        )
