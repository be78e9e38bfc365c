"""No snapshot covers a table outside InnoDB, so the operator chooses what becomes of its rows."""

import difflib
import shlex
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass

from wolfscale.importing.check.finding import Finding
from wolfscale.importing.records import Choices
from wolfscale.mysql.changed_tables import TableName
from wolfscale.mysql.client import Connection
from wolfscale.mysql.literals import literal

COPIED_ENGINES = frozenset({"Aria", "CSV", "InnoDB", "MEMORY", "MyISAM"})
"""A table of these engines can be truncated and filled, and that changes no other table."""
TYPO_SIMILARITY = 0.8

_TABLES = (
    "SELECT table_name, IF(table_type IN ('VIEW', 'SEQUENCE'), '', engine), data_length + index_length "
    "FROM information_schema.tables WHERE table_schema = {} ORDER BY 1"
)
_FOREIGN_KEYS = (
    "SELECT table_name, referenced_table_schema, referenced_table_name FROM "
    "information_schema.key_column_usage WHERE table_schema = {} AND referenced_table_name IS NOT NULL"
)

_MISTYPED = Finding(
    "these names of --without-rows or --at-finish are no tables on the source",
    "write them as SHOW TABLES would show them there, and name no view or sequence",
)
_ABSENT = Finding(
    "the source has no such tables now",
    "check the spelling; the option holds for a table that gets the name later",
    blocks=False,
)
_NOT_COPIED = Finding("--at-finish cannot copy tables of these engines", "name them with --without-rows")
_JOINED = Finding(
    "these foreign keys would not hold while one of their tables lacks its rows",
    "give both tables the same option or none, or name the first with --without-rows",
)
_EMPTY = Finding(
    "these tables will be empty on the cluster, and the way back leaves them out",
    "have the application fill them again; a full-text search finds nothing in them until then",
    blocks=False,
)
_AWAITED = Finding(
    "these tables are empty until the finish, where the writers wait for their copy",
    "if that takes too long, convert them to InnoDB on the source, or use --without-rows",
    blocks=False,
)
_KEPT = Finding(
    "these tables keep their engine, so a transaction that changes one is not replayed after a failover, "
    "and a node that crashes has to repair them",
    "after the finish, consider ALTER TABLE ... ENGINE=InnoDB",
    blocks=False,
)
_MEMORY = Finding(
    "MEMORY tables have no rows in backups, and max_heap_table_size does not limit them on followers",
    "limit them with MAX_ROWS",
    blocks=False,
)


@dataclass(frozen=True, slots=True, kw_only=True)
class Table:
    """A table on the source has these facts.

    Attributes:
        engine: empty for a view or a sequence.
        size: the estimated bytes of its rows and indexes.
        parents: the tables to which its foreign keys refer.
    """

    engine: str
    size: int
    parents: Collection[TableName]


async def read_tables(source: Connection, databases: Sequence[str]) -> dict[TableName, Table]:
    """Return the tables, views and sequences in some of the source's databases."""
    tables = {}
    for database in databases:
        parents: dict[str | None, set[TableName]] = {}
        for child, schema, parent in (await source.query(_FOREIGN_KEYS.format(literal(database)))).rows:
            parents.setdefault(child, set()).add(TableName(schema or "", parent or ""))
        for name, engine, size in (await source.query(_TABLES.format(literal(database)))).rows:
            table = Table(engine=engine or "", size=int(size or 0), parents=parents.get(name, ()))
            tables[TableName(database, name or "")] = table
    return tables


def engine_findings(tables: Mapping[TableName, Table], choices: Choices, *, folds: bool) -> Iterator[Finding]:
    """Yield the tables that need a choice, the choices that cannot work, and what the others mean.

    Args:
        tables: the result of `read_tables`.
        choices: the operator's options.
        folds: whether the source has lower_case_table_names.
    """
    engines, named = {name: each.engine for name, each in tables.items() if each.engine}, choices.unfollowed

    def sized(names: Iterable[TableName]) -> list[str]:
        known = (name for name in names if name in engines)
        return [f"{name} ({engines[name]}, {tables[name].size / (1 << 20):,.1f} MiB)" for name in known]

    def is_mistyped(name: TableName) -> bool:
        others = [each.name.lower() for each in engines if each not in named]
        similar = difflib.get_close_matches(name.name.lower(), others, cutoff=TYPO_SIMILARITY)
        return name in tables or bool(similar) or (folds and name.name != name.name.lower())

    if undecided := [name for name in engines if engines[name] != "InnoDB" and name not in named]:
        options = (
            f"--{'at-finish' if engines[name] in COPIED_ENGINES else 'without-rows'} {shlex.quote(str(name))}"
            for name in undecided
        )
        yield Finding(
            "only InnoDB tables can be copied while they change, and these have another engine",
            "for each, choose --at-finish (the writers wait for its copy), --without-rows (it stays empty), "
            "or on the source ALTER TABLE ... ENGINE=InnoDB (its full-text search has other stopwords, word "
            f"lengths and ranks). For example, add: {' '.join(options)}",
        ).about(sized(undecided))
    unknown = sorted(named - engines.keys())
    subjects = {
        _MISTYPED: [str(name) for name in unknown if is_mistyped(name)],
        _ABSENT: [str(name) for name in unknown if not is_mistyped(name)],
        _NOT_COPIED: sized(name for name in choices.at_finish if engines.get(name) not in COPIED_ENGINES),
        _JOINED: [
            f"{child} to {parent}"
            for child, table in tables.items()
            for parent in sorted(table.parents)
            if not choices.may_refer(child, parent)
        ],
        _EMPTY: sized(choices.without_rows),
        _AWAITED: sized(choices.at_finish),
        _KEPT: [str(name) for name in engines if name in named and engines[name] != "InnoDB"],
        _MEMORY: [str(name) for name in engines if name in named and engines[name] == "MEMORY"],
    }
    yield from (finding.about(names) for finding, names in subjects.items() if names)
