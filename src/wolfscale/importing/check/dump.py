"""A dump has no settings and no writers, so its check looks only at what it holds and what it lacks."""

from collections.abc import Sequence
from dataclasses import replace

from wolfscale.cluster.client.target import Target, on_leader
from wolfscale.importing.account_survey import survey_source
from wolfscale.importing.check.check import SYSTEM
from wolfscale.importing.check.definitions import definition_findings, read_definitions
from wolfscale.importing.check.differences import setting_differences, version_findings
from wolfscale.importing.check.engines import COPIED_ENGINES
from wolfscale.importing.check.finding import Finding
from wolfscale.importing.check.servers import read_server, rows_of
from wolfscale.importing.copy.catalog import objects_in
from wolfscale.importing.grant_tables import Name, account_of, named
from wolfscale.importing.records import Choices
from wolfscale.importing.source import Source
from wolfscale.mysql.catalog import Catalog
from wolfscale.mysql.client import Connection
from wolfscale.mysql.literals import identifier

_WITHOUT_OWN_ROWS = frozenset({"MRG_MyISAM", "BLACKHOLE"})
_IN_MYSQL = (
    "SELECT CONCAT('the table mysql.', table_name) FROM information_schema.tables "
    "WHERE table_schema = 'mysql'",
    "SELECT CONCAT('the routine mysql.', name) FROM mysql.proc WHERE db = 'mysql'",
    "SELECT CONCAT('the event mysql.', name) FROM mysql.event WHERE db = 'mysql'",
    "SELECT CONCAT('the server ', server_name, ' of CREATE SERVER') FROM mysql.servers",
    "SELECT CONCAT('the plugin ', dl) FROM mysql.plugin",
)

_ABSENT = Finding("the dump has no such databases of applications", "name others, or none for all")
_NO_TABLE = Finding(
    "the dump has brought no table into the databases to import",
    "export the tables with their structure, or name other databases",
)
_OTHER_ENGINE = Finding(
    "tables of these engines cannot be copied", "on the source, for each: ALTER TABLE ... ENGINE=InnoDB"
)
_UNCHOSEN = Finding("these databases of the dump will not be imported", "name them too", blocks=False)
_OF_MYSQL = Finding(
    "these parts of the dump's schema mysql will not be imported",
    "if they are needed, create or install them on the cluster",
    blocks=False,
)
_NO_DEFINER = Finding(
    "views or stored programs have these definers, which are not among the dump's accounts",
    "they fail until the cluster has such an account, or you create them again with another definer",
    blocks=False,
)
_NO_DEFINER_FOR_VIEW = Finding(
    "a view cannot be created without the definers of its functions, and the dump lacks these accounts",
    "on the source, for each: GRANT ALL ON its_database.* TO ... IDENTIFIED BY '...'",
)
_NO_EVENTS = Finding(
    "the dump has no scheduled events; mariadb-dump leaves them out unless it has --events",
    "if the old server had any, create them again",
    blocks=False,
)
_NO_ACCOUNTS = Finding(
    "the dump lacks the schema mysql, so it has no accounts, and routines only if made with --routines",
    "create them on the cluster",
    blocks=False,
)
_NO_SETTINGS = Finding(
    "a dump has none of its server's settings, such as sql_mode and time_zone",
    "compare the old my.cnf with the cluster's settings before the import, since some of them shape tables "
    "and indexes",
    blocks=False,
)


async def databases_of(connection: Connection) -> list[str]:
    """Return a server's databases without the system schemas."""
    return [name for (name,) in await rows_of(connection, "SHOW DATABASES") if name not in SYSTEM]


async def choices_for(connection: Connection, databases: Sequence[str]) -> Choices:
    """Return the choices that bring all rows of the tables outside InnoDB."""
    tables = await Catalog(connection.query).tables(databases)
    others = sorted(name for name, each in tables.items() if each.engine and each.type != "SEQUENCE")
    return Choices(
        without_rows=tuple(name for name in others if tables[name].engine in _WITHOUT_OWN_ROWS),
        at_finish=tuple(name for name in others if tables[name].engine not in {"InnoDB", *_WITHOUT_OWN_ROWS}),
    )


async def check_dump(source: Source, databases: Sequence[str], target: Target) -> list[Finding]:
    """Return what is in the way of importing some databases of a dump, and what will not come along."""
    async with await source.connect() as theirs:
        server, held = await read_server(theirs), await databases_of(theirs)
        present = [name for name in databases if name in held]
        definitions = [each for name in present for each in await read_definitions(theirs, name)]
        survey, in_mysql = await survey_source(theirs, present, ()), await _in_mysql(theirs)
        needed = await _definers_that_views_need(theirs, present) - survey.theirs.keys()
        notes = [_NO_SETTINGS]
        if present and not any(each.engine for each in definitions):
            notes.append(_NO_TABLE)
        if not await theirs.value("SELECT 1 FROM mysql.event LIMIT 1"):
            notes.append(_NO_EVENTS)
        if {user for user, _ in survey.theirs} <= {source.user, "mariadb.sys"}:
            notes.append(_NO_ACCOUNTS)
    unchosen, engines = (
        [name for name in held if name not in present],
        {"", *COPIED_ENGINES, *_WITHOUT_OWN_ROWS},
    )

    async def on_cluster(ours: Connection) -> list[Finding]:
        cluster = await read_server(ours)
        missing = needed.difference(await rows_of(ours, "SELECT User, Host FROM mysql.global_priv"))
        used = [identifier(name) for name in present if await objects_in(ours, name)]
        in_use = Finding(
            "these databases are on the cluster and are not empty",
            "name only the others, or if these hold just what a failed load has left, run on the cluster: "
            + " ".join(["SET foreign_key_checks = 0;", *(f"DROP DATABASE {name};" for name in used)]),
        )
        subjects = {
            in_use: used,
            _ABSENT: [name for name in databases if name not in held],
            _OTHER_ENGINE: [
                f"{each.name} ({each.engine})" for each in definitions if each.engine not in engines
            ],
            _UNCHOSEN: unchosen,
            _OF_MYSQL: sorted(in_mysql - await _in_mysql(ours)),
            _NO_DEFINER: sorted(map(named, survey.definers - survey.theirs.keys() - missing)),
            _NO_DEFINER_FOR_VIEW: sorted(map(named, missing)),
        }
        dumped = replace(cluster, has_named_zones=server.has_named_zones, functions=server.functions)
        return [
            *(finding.about(names) for finding, names in subjects.items() if names),
            *version_findings(server, cluster),
            *setting_differences(dumped, cluster),
            *await definition_findings(definitions, server, unchosen, target, ours),
        ]

    return notes + await on_leader(target, on_cluster)


async def _definers_that_views_need(connection: Connection, databases: Sequence[str]) -> set[Name]:
    views = await rows_of(connection, "SELECT table_schema, view_definition FROM information_schema.views")
    functions = await rows_of(connection, "SELECT db, name, definer FROM mysql.proc WHERE type = 'FUNCTION'")
    texts = {name: "".join(text for db, text in views if db == name).lower() for name in databases}
    return {
        account_of(definer)
        for db, name, definer in functions
        for database, text in texts.items()
        if f"{'' if db == database else identifier(db) + '.'}{identifier(name)}(".lower() in text
    }


async def _in_mysql(connection: Connection) -> set[str]:
    return {name for query in _IN_MYSQL for (name,) in await rows_of(connection, query)}
