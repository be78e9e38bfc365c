"""A generated migration creates a table of any name, engine, tablespace and indexes, and then changes it.

The parts are drawn without regard to each other; a plain MariaDB says which combinations exist.
"""

import random
from dataclasses import dataclass

_WORDS = (
    *("books", "Orders", "order items", "a-b.c", "50%_`x`", "con", "x#P#p0", "@0041"),
    *("bücher", "İstanbul", "заказы", "Τιμές", "הזמנות", "طلبات", "注文", "주문", "đơn", "आदेश", "Ⅳ", "ｗ"),
)
_ENGINES = (*["InnoDB"] * 8, "MyISAM", "MyISAM", "Aria", "Aria", "MEMORY", "CSV")
_OPTIONS = (*[""] * 6, "ROW_FORMAT=COMPACT", "ROW_FORMAT=COMPRESSED", "WITH SYSTEM VERSIONING")
_RANGES = (
    "PARTITION BY RANGE (id) {sub} (PARTITION {p} VALUES LESS THAN (20), PARTITION z VALUES LESS THAN (90))"
)
_PARTITIONINGS = (
    "PARTITION BY HASH (id) PARTITIONS 2",
    "PARTITION BY KEY (id) (PARTITION {p}, PARTITION y, PARTITION z)",
    _RANGES.replace("{sub}", ""),
    _RANGES.replace("{sub}", "SUBPARTITION BY HASH (id) SUBPARTITIONS 2"),
)
_INDEXES = (
    ("", "INDEX {k} (mail)"),
    ("", "INDEX {k} (mail(5), n)"),
    ("", "INDEX {k} (n DESC, mail)"),
    ("", "UNIQUE {k} (mail, id)"),
    ("", "UNIQUE {k} (id, n) USING HASH"),
    ("", "FULLTEXT {k} (mail)"),
    ("v INT AS (n * 2) VIRTUAL", "INDEX {k} (v)"),
    ("s VARCHAR(40) AS (REVERSE(mail)) STORED", "INDEX {k} (s)"),
    ("g POINT NOT NULL DEFAULT POINT(id, n)", "SPATIAL {k} (g)"),
    ("e VECTOR(2) NOT NULL DEFAULT VEC_FromText(CONCAT('[', id, ',', n, ']'))", "VECTOR {k} (e)"),
)
"""Each kind of index has the column that it needs, if the table does not always have it."""
_ALTERATIONS = (
    "ADD m INT NOT NULL DEFAULT 7",
    "ADD m INT NOT NULL DEFAULT 7 FIRST, FORCE",
    "DROP note",
    "DROP note, ADD note INT NOT NULL DEFAULT 3",
    "RENAME COLUMN note TO {c}",
    "MODIFY n BIGINT NOT NULL",
    "MODIFY note VARCHAR(30) NOT NULL",
    "MODIFY note VARCHAR(20) NULL",
    "MODIFY mail VARCHAR(40) COLLATE utf8mb4_bin NOT NULL",
    "CONVERT TO CHARACTER SET latin1",
    "ADD {column}ADD {index}",
    "ADD {column}ADD {index}",
    "DROP INDEX {k}",
    "DROP INDEX {k}, ADD INDEX {k} (mail DESC)",
    "RENAME INDEX {k} TO {c}",
    "DROP PRIMARY KEY, ADD PRIMARY KEY (n, id)",
    "DROP FOREIGN KEY up",
    "ENGINE={engine}",
    "ENGINE={engine}",
    "FORCE",
)
_ENDINGS = ("", "", "", ", ALGORITHM=COPY", ", RENAME TO {u}", ", RENAME TO {u}, ALGORITHM=COPY")
_STATEMENTS = (
    "RENAME TABLE {t} TO {u}",
    "RENAME TABLE {t} TO {u}, twin TO {t}, {u} TO twin",
    "DROP TABLE {t}",
    "TRUNCATE TABLE {t}",
    "OPTIMIZE TABLE {t}",
    "CREATE TABLE {u} LIKE {t}",
    "CREATE TRIGGER {c} BEFORE UPDATE ON {t} FOR EACH ROW SET NEW.n = 1",
    "ALTER TABLE {t} {partitioning}",
    "ALTER TABLE {t} {partitioning}",
    "ALTER TABLE {t} REMOVE PARTITIONING",
    "ALTER TABLE {t} ADD PARTITION (PARTITION {c} VALUES LESS THAN (200))",
    "ALTER TABLE {t} COALESCE PARTITION 1",
    "ALTER TABLE {t} DROP PARTITION {p}",
    "ALTER TABLE {t} REORGANIZE PARTITION {p}, z INTO (PARTITION {c} VALUES LESS THAN (90))",
)
_ROWS = (
    "INSERT INTO {t} (id, n, mail, note) "
    "SELECT seq, 1 + seq MOD 9, CONCAT(IF(seq MOD 3, 'user', 'User'), seq MOD 10), seq FROM seq_1_to_60"
)
SETTING = "SET GLOBAL "
"""A statement that begins so is for each server by itself."""
FILE_PER_TABLE = f"{SETTING}innodb_file_per_table = ON"
_SYSTEM_TABLESPACE = f"{SETTING}innodb_file_per_table = OFF"


@dataclass(frozen=True, slots=True, kw_only=True)
class Generated:
    """A generated migration has a word for its database's name, its set-up, and the statement to crash."""

    word: str
    setup: tuple[str, ...]
    change: str


def quoted(name: str) -> str:
    """Return a name as an identifier."""
    return f"`{name.replace('`', '``')}`"


def generate(chance: random.Random) -> Generated:
    """Draw a table and a change."""
    word, *words = chance.sample(_WORDS, 6)
    names = dict(zip("tukcp", map(quoted, words), strict=True))
    engine = chance.choice(_ENGINES)
    partitioning = chance.choice(_PARTITIONINGS) if chance.random() < 0.5 else ""
    parts = [
        "id INT NOT NULL, n INT NOT NULL, mail VARCHAR(40) NOT NULL",
        *filter(None, chance.choice(_INDEXES) if engine != "CSV" else ()),
        "note VARCHAR(20) NOT NULL",
        *["PRIMARY KEY (id)"] * (engine != "CSV" and chance.random() < 0.8),
    ]
    is_related = engine == "InnoDB" and not partitioning and chance.random() < 0.7
    setup = [_SYSTEM_TABLESPACE] * (engine == "InnoDB" and chance.random() < 0.35)
    if is_related:
        setup.append("CREATE TABLE parent (id INT PRIMARY KEY) SELECT seq id FROM seq_1_to_9")
        parts.append("CONSTRAINT up FOREIGN KEY (n) REFERENCES parent (id)")
    options = chance.choice(_OPTIONS) if engine == "InnoDB" else ""
    setup += [f"CREATE TABLE {{t}} ({', '.join(parts)}) ENGINE={engine} {options} {partitioning}", _ROWS]
    if is_related and chance.random() < 0.5:
        setup.append("CREATE TABLE child (id INT, CONSTRAINT down FOREIGN KEY (id) REFERENCES {t} (id))")
    if chance.random() < 0.3:
        setup.append("CREATE TRIGGER noting BEFORE INSERT ON {t} FOR EACH ROW SET @noted = 1")
    change = _change(chance)
    if ", RENAME TO" in change and chance.random() < 0.5:
        names["t"] = "simple"  # with most other names, a plain server gets a copy with a rename wrong
    setup += ["CREATE TABLE twin LIKE {t}"] * ("twin" in change)
    setup += [FILE_PER_TABLE] * (setup[0] == _SYSTEM_TABLESPACE and chance.random() < 0.5)
    # A table of another engine that is open counts as crashed afterwards, whatever the statement has done.
    setup += ["FLUSH TABLES {t}"] * (engine != "InnoDB")
    return Generated(
        word=word, setup=tuple(each.format_map(names) for each in setup), change=change.format_map(names)
    )


def _change(chance: random.Random) -> str:
    if chance.random() < 0.4:
        return chance.choice(_STATEMENTS).replace("{partitioning}", chance.choice(_PARTITIONINGS))
    column, index = chance.choice(_INDEXES)
    alteration = (
        chance.choice(_ALTERATIONS)
        .replace("ADD {column}", f"ADD {column}, " if column else "")
        .replace("{index}", index.replace("{k}", "{c}"))
        .replace("{engine}", chance.choice(_ENGINES))
    )
    return f"ALTER TABLE {{t}} {alteration}{chance.choice(_ENDINGS)}"
