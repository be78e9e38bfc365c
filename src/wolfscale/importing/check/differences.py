"""These rules compare the source's version and settings with the cluster's (pure)."""

import json
import re
import tomllib
from collections.abc import Iterator
from importlib.resources import files

from wolfscale.importing.check.finding import Finding
from wolfscale.importing.check.protection import NEEDED_MODE, may_weaken
from wolfscale.importing.check.servers import Server
from wolfscale.importing.from_mysql import COLLATIONS, sql_mode_of
from wolfscale.mysql.literals import literal
from wolfscale.mysql.mariadb_versions import OLDEST, is_newer, series_name, series_of, shown
from wolfscale.mysql.variables import Names, may_be_secret, may_matter

MYSQL_MAJOR = 8

_RULES = tomllib.loads(files(__package__).joinpath("variables.toml").read_text(encoding="utf-8"))
_IGNORED = Names(*_RULES["ignored"].values())
_LIMITS, _OPTIONS, _SHAPING = (Names(_RULES[each]) for each in ("limits", "options", "shaping"))
_RENAMED = {
    "transaction_isolation": "tx_isolation",
    "transaction_read_only": "tx_read_only",
    "cte_max_recursion_depth": "max_recursive_iterations",
}
_PLAIN = re.compile(r"-?\d+(\.\d+)?|ON|OFF")
# Any other SQL may hold a key, as in SET @key = '...'.
_ONLY_SETTINGS = re.compile(r"(\s*SET\s(?!\s*(PASSWORD|STATEMENT))(@@|[^@(;])*+;?)*+\s*", re.IGNORECASE)
_AS_SUPERUSER = "on the cluster, as a superuser: "
_LOAD_ZONES = "run `wolfscale time-zones`; then "
DECIDING = frozenset({"sql_mode", "time_zone"})
"""With another value of these, the same statements of an application store other data without an error."""
_KEEP_IT = (
    "keep the cluster's value, since the source's could weaken its security; see that the applications work "
    "with it"
)
_REBUILD = (
    "Do so before `import start`, since it shapes tables and indexes. Otherwise rebuild them after "
    "`import finish`, each by ALTER TABLE ... FORCE, ALGORITHM=COPY"
)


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
            f'create the cluster again with options = ["--lower-case-table-names={min(int(case), 1)}"] in '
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
    for problem, remedy in _of_additions(source, cluster):
        yield Finding(problem, remedy, blocks=False)
    yield from variable_differences(source, cluster)


def handshake_notes(source: Server, *, takes_character_set: bool) -> Iterator[Finding]:
    """Yield a note if the source ignores the character set of a login, and init_connect is not the cause."""
    if not (takes_character_set or re.search("(?i)names|char|collation", source.variables["init_connect"])):
        values = _comparable(source)
        option = "--skip-character-set-client-handshake"
        remedy = _adding(
            option,
            f"--character-set-server={values['character_set_client']}",
            f"--collation-server={values['collation_connection']}",
        )
        problem = f"the source ignores the character set that a client names at its login, as with {option}"
        yield Finding(problem, f"unless you have done so, {remedy}", blocks=False)


def _of_additions(source: Server, cluster: Server) -> Iterator[tuple[str, str]]:
    """Yield the plugins and loadable functions that only the source has, each with its remedy."""
    foreign = (
        "MariaDB cannot load MySQL's libraries; see that no application needs it" if source.is_mysql else ""
    )
    for library in sorted({file for name, file in source.plugins.items() if name not in cluster.plugins}):
        remedy = f"if it is needed, install it, {_adding(f'--plugin-load-add={library}')}"
        yield f"only the source has the plugin {library}", foreign or remedy
    for name in sorted(source.functions.keys() - cluster.functions.keys()):
        remedy = f"put its library into every node's plugin_dir; then {_AS_SUPERUSER}{source.functions[name]}"
        yield f"only the source has the loadable function {name}", foreign or remedy


def variable_differences(source: Server, cluster: Server) -> Iterator[Finding]:
    """Yield the variables that differ and may matter."""
    theirs, ours = _comparable(source), _comparable(cluster)
    if source.utc_offsets == cluster.utc_offsets:
        theirs["time_zone"] = ours["time_zone"]
    elif theirs["time_zone"] == "SYSTEM":
        theirs["time_zone"] = ours["time_zone"]
        yield Finding(
            f"time_zone is that of its machine, {theirs['system_time_zone']}, on the source, and another "
            f"on the cluster: {ours['time_zone'].replace('SYSTEM', ours['system_time_zone'])}",
            f"{_LOAD_ZONES}{_AS_SUPERUSER}SET GLOBAL time_zone to the name that `timedatectl` shows on the "
            "source's machine",
        )
    if source.is_mysql and "character_set_collations" in ours:
        collation = theirs.get("default_collation_for_utf8mb4", COLLATIONS["utf8mb4_0900_ai_ci"])
        theirs["character_set_collations"] = f"utf8mb4={collation}"
    shown = dict(theirs)
    if NEEDED_MODE in ours["sql_mode"].split(","):
        theirs["sql_mode"] = ",".join(sorted({*theirs["sql_mode"].split(","), NEEDED_MODE} - {""}))
    absent, lacking = {**source.defaults, **cluster.defaults, **_RULES["absent"]}, []
    for name in sorted(theirs | ours):
        wanted, current = (values.get(name, absent.get(name, "")) for values in (theirs, ours))
        if not _matters(name, wanted, current):
            continue
        if name in ours:
            is_translated = source.is_mysql and (name == "sql_mode" or "collation" in name)
            yield Finding(
                f"{name} is {_shown(name, shown.get(name, wanted))} on the source and "
                f"{_shown(name, current)} on the cluster"
                + (" (MySQL's value is translated)" if is_translated else ""),
                _remedy(name, wanted, cluster),
                blocks=name in DECIDING,
            )
        else:
            # Nothing tells whether the text of an unknown variable is a secret.
            is_plain = _PLAIN.fullmatch(wanted) and not _is_secret(name, wanted)
            lacking.append(f"{name} = {wanted}" if is_plain else name)
    if lacking:
        yield Finding(
            f"the cluster lacks these variables of the source: {', '.join(lacking)}",
            "load their plugins, if any, and check again; the cluster cannot have the others",
            blocks=False,
        )


def _comparable(server: Server) -> dict[str, str]:
    """Return a server's variables with the names and values that would do the same on a cluster."""
    values = {_RENAMED.get(name, name): value for name, value in server.variables.items()}
    if server.is_mysql:
        values = {name: COLLATIONS.get(value, value) for name, value in values.items()}
        # MySQL 8 never creates an account by GRANT.
        values["sql_mode"] = f"{sql_mode_of(values['sql_mode'])},NO_AUTO_CREATE_USER"
        del values["thread_stack"]  # its frames have other sizes
    values["sql_mode"] = ",".join(sorted(filter(None, values["sql_mode"].split(","))))
    if values.get("wsrep_on") == values.get("wsrep_auto_increment_control") == "ON":
        # Galera changes both with its membership, so no application relies on them.
        values["auto_increment_increment"] = values["auto_increment_offset"] = "1"
    if len(set(server.utc_offsets)) == 1:
        minutes = server.utc_offsets[0]
        values["time_zone"] = f"{'-' if minutes < 0 else '+'}{abs(minutes) // 60:02}:{abs(minutes) % 60:02}"
    return values


def _matters(name: str, wanted: str, current: str) -> bool:
    if wanted == current or [name, wanted, current] in _RULES["alike"]:
        return False
    if name in _LIMITS:
        return int(wanted or 0) > int(current or 0)
    return may_matter(name) and name not in _IGNORED


def _is_secret(name: str, value: str) -> bool:
    if name == "init_connect":
        return not _ONLY_SETTINGS.fullmatch(value)
    return may_be_secret(name, value)


def _shown(name: str, value: str) -> str:
    if _is_secret(name, value):
        return "<a value that may hold a secret>"
    return value if _PLAIN.fullmatch(value) else literal(value)


def _remedy(name: str, value: str, cluster: Server) -> str:
    if reason := _RULES["impossible"].get(name):
        return f"the cluster cannot have that value: {reason}"
    if may_weaken(name, value, cluster.variables.get(name, "")):
        return _KEEP_IT
    option = f"--{name.replace('_', '-')}"
    hidden = "<the source's value>" if _is_secret(name, value) else ""
    if f"{name}={value}" in _RULES["unset"].split():
        step = f"remove {option} from [database] options of every node, and restart them in turn"
    elif name in cluster.read_only or name in _OPTIONS:
        step = _adding(f"{option}={hidden or value}")
    else:
        step = f"{_AS_SUPERUSER}SET GLOBAL {name} = {hidden or _shown(name, value)}"
    if name == "time_zone" and not value.startswith(("+", "-")):
        step = _LOAD_ZONES + step
    rebuild = _REBUILD if name in _SHAPING else ""
    return ". ".join(filter(None, (step, rebuild, _RULES["cautions"].get(name))))


def _adding(*options: str) -> str:
    listed = ", ".join(json.dumps(option, ensure_ascii=False) for option in options)
    return f"add {listed} to [database] options of every node, and restart them in turn"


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
