"""This module reads .par files, and writes those again that a power cut has emptied (MARIADB.md, 16.14).

Such a file lists a table's partitions, and has nothing that the .frm file lacks. Source: MariaDB
sql/ha_partition.cc, `create_handler_file`.
"""

import operator
import re
import struct
from functools import reduce
from itertools import pairwise
from pathlib import Path

from wolfscale.common import logs
from wolfscale.mysql.lexer import LexerMode, tokenize
from wolfscale.replication.mariadb.definition_files import file_name
from wolfscale.replication.mariadb.filesystem import replace_servers_file
from wolfscale.replication.mariadb.frm import ENGINE_OF_PARTITIONS_AT

log = logs.logger("wolfscale.replication.recovery")

_CLAUSE = re.compile(rb"(....)( PARTITION BY [^\0]*)\0", re.DOTALL)
_ENGINES = {6: "MEMORY", 9: "MyISAM", 12: "InnoDB", 42: "Aria"}
"""The crash test covers partitions of these engines (`legacy_db_type` in sql/handler.h)."""
_MAX_PARTITIONS = 8192
_COUNT = re.compile(r"[0-9]{1,4}")


def restore_par_files(directory: Path) -> None:
    """Fill each empty .par file of a data directory from its .frm file. This call blocks.

    Raises:
        OSError: a file cannot be read or written.
    """
    for path in directory.glob("*/*.par"):
        frm = path.with_suffix(".frm")
        if not any(path.read_bytes()) and frm.exists() and (data := par_file(frm.read_bytes())):
            log.info("rewriting a partitioned table's .par file, which a power cut has emptied", path=path)
            replace_servers_file(path, data)


def listed_partitions(par: bytes) -> dict[str, str]:
    """Return the engine of each partition by the suffix of its name, or nothing if a .par file is unclear."""
    words, count = (int.from_bytes(par[at : at + 4], "little") for at in (0, 8))
    body = par[: 4 * words]
    if not 0 < count < len(body) == 4 * words or _checksum(body):
        return {}
    engines = body[12 : 12 + count]
    names = body[16 + len(_padded(engines)) :].rstrip(b"\0").split(b"\0")
    if len(names) != len(engines) or not set(engines) <= _ENGINES.keys():
        return {}
    if not all(re.fullmatch(rb"[\w@#]+", name) for name in names):
        return {}
    return {f"#P#{name.decode()}": _ENGINES[engine] for name, engine in zip(names, engines, strict=True)}


def par_file(frm: bytes) -> bytes:
    """Return the .par file that belongs to a .frm file, or nothing if that is not certain."""
    clauses = [text for size, text in _CLAUSE.findall(frm) if int.from_bytes(size, "little") == len(text)]
    if len(clauses) != 1 or len(frm) <= ENGINE_OF_PARTITIONS_AT:
        return b""
    partitions = _partitions(clauses[0].decode(errors="replace"))
    names = [[file_name(part) for part in (name, *sub)] for name, subs in partitions.items() for sub in subs]
    if not names:
        return b""
    text = "".join("#SP#".join(parts) + "\0" for parts in names).encode()
    body = (
        _word(len(names))
        + _padded(bytes([frm[ENGINE_OF_PARTITIONS_AT]]) * len(names))
        + _word(len(text))
        + _padded(text)
    )
    words = 2 + len(body) // 4
    # Each partition has an empty connection string.
    return _word(words) + _word(words ^ _checksum(body)) + body + _word(0) * len(partitions)


def _partitions(clause: str) -> dict[str, list[tuple[str, ...]]]:
    """Return each partition's subpartitions; a partition without any has one without a name."""
    named: dict[str, list[tuple[str, ...]]] = {}
    counts = {"PARTITIONS": 1, "SUBPARTITIONS": 0}
    for token, following in pairwise(tokenize(clause, LexerMode()).tokens):
        match token.word, following.word:
            case "CONNECTION", _:
                return {}
            case "SUBPARTITION", "BY":
                counts["SUBPARTITIONS"] = 1
            case "PARTITION", "":
                named[following.value] = []
            case "SUBPARTITION", "" if named:
                next(reversed(named.values())).append((following.value,))
            case "PARTITION" | "SUBPARTITION", word if word != "BY":
                return {}
            case "PARTITIONS" | "SUBPARTITIONS", _ if _COUNT.fullmatch(following.value):
                counts[token.word] = int(following.value)
            case "BY", "SYSTEM_TIME":
                counts["PARTITIONS"] = 2
    if not named:
        names = [f"p{number}" for number in range(counts["PARTITIONS"])]
        is_versioned = clause.startswith(" PARTITION BY SYSTEM_TIME")
        named = {name: [] for name in ([*names[:-1], "pn"] if is_versioned else names)}
    if len(named) * counts["SUBPARTITIONS"] > _MAX_PARTITIONS:
        return {}
    numbers = range(counts["SUBPARTITIONS"])
    return {name: subs or [(f"{name}sp{n}",) for n in numbers] or [()] for name, subs in named.items()}


def _checksum(data: bytes) -> int:
    return reduce(operator.xor, (word for (word,) in struct.iter_unpack("<I", data)), 0)


def _word(number: int) -> bytes:
    return number.to_bytes(4, "little")


def _padded(data: bytes) -> bytes:
    return data + bytes(-len(data) % 4)
