"""No snapshot covers a table outside InnoDB, so the operator chooses what becomes of its rows."""

import difflib
import shlex
from collections.abc import Collection, Iterable, Iterator, Mapping

from wolfscale.importing.check.finding import Finding
from wolfscale.importing.records import Choices
from wolfscale.mysql.catalog import ForeignKey, TableStatus
from wolfscale.mysql.changed_tables import TableName
from wolfscale.mysql.names import lower_case

COPIED_ENGINES = frozenset({"Aria", "CSV", "InnoDB", "MEMORY", "MyISAM"})
"""A table of these engines can be truncated and filled, and that changes no other table."""
TYPO_SIMILARITY = 0.8

_MISTYPED = Finding(
    "these names of --without-rows or --at-finish are not tables on the source",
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


def engine_findings(
    tables: Mapping[TableName, TableStatus], keys: Collection[ForeignKey], choices: Choices, *, folds: bool
) -> Iterator[Finding]:
    """Yield the tables that need a choice, the choices that cannot work, and what the others mean.

    Args:
        tables: the source's tables, views and sequences.
        keys: their foreign keys.
        choices: the operator's options.
        folds: whether the source has lower_case_table_names.
    """
    engines = {
        name: each.engine for name, each in sorted(tables.items()) if each.engine and each.type != "SEQUENCE"
    }
    named = choices.unfollowed

    def sized(names: Iterable[TableName]) -> list[str]:
        known = (name for name in names if name in engines)
        return [f"{name} ({engines[name]}, {tables[name].data_bytes / (1 << 20):,.1f} MiB)" for name in known]

    def is_mistyped(name: TableName) -> bool:
        others = [each.name.lower() for each in engines if each not in named]
        similar = difflib.get_close_matches(name.name.lower(), others, cutoff=TYPO_SIMILARITY)
        return name in tables or bool(similar) or (folds and name.name != lower_case(name.name))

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
            f"{child} to {parent}" for parent, child in sorted(keys) if not choices.may_refer(child, parent)
        ],
        _EMPTY: sized(choices.without_rows),
        _AWAITED: sized(choices.at_finish),
        _KEPT: [str(name) for name in engines if name in named and engines[name] != "InnoDB"],
        _MEMORY: [str(name) for name in engines if name in named and engines[name] == "MEMORY"],
    }
    yield from (finding.about(names) for finding, names in subjects.items() if names)
