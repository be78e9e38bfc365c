"""This module maps MariaDB's character sets and collation ids to Python's codecs."""

import codecs

from wolfscale.mysql.constants import UTF8MB3_GENERAL_CI

# MariaDB's latin1 is Windows-1252. Clients cannot use UCS-2, UTF-16 or UTF-32.
_COLLATIONS = {
    "big5": (1, 84),
    "cp1250": (26, 34, 44, 66, 99),
    "cp1251": (14, 23, 50, 51, 52),
    "cp1252": (5, 8, 15, 31, 47, 48, 49, 94),
    "cp1256": (57, 67),
    "cp1257": (29, 58, 59),
    "cp850": (4, 80),
    "cp852": (40, 81),
    "cp866": (36, 68),
    "cp932": (95, 96),
    "euc-jp": (12, 91, 97, 98),
    "euc-kr": (19, 85),
    "gb2312": (24, 86),
    "gbk": (28, 87),
    "hp-roman8": (6, 72),
    "iso8859-2": (2, 9, 21, 27, 77),
    "iso8859-7": (25, 70),
    "iso8859-8": (16, 71),
    "iso8859-9": (30, 78),
    "iso8859-13": (20, 41, 42, 79),
    "koi8-r": (7, 74),
    "koi8-u": (22, 75),
    "mac-latin2": (38, 43),
    "mac-roman": (39, 53),
    "shift-jis": (13, 88),
    "tis-620": (18, 89),
}
_CODECS = {collation: codec for codec, collations in _COLLATIONS.items() for collation in collations}
_NO_PAD = 1024
"""The id of a NO PAD collation is this much above that of the collation which pads."""


_DEFAULT_COLLATIONS = {
    "big5": 1,
    "cp850": 4,
    "hp8": 6,
    "koi8r": 7,
    "latin1": 8,
    "latin2": 9,
    "ujis": 12,
    "sjis": 13,
    "hebrew": 16,
    "tis620": 18,
    "euckr": 19,
    "koi8u": 22,
    "gb2312": 24,
    "greek": 25,
    "cp1250": 26,
    "gbk": 28,
    "latin5": 30,
    "cp866": 36,
    "macce": 38,
    "macroman": 39,
    "cp852": 40,
    "latin7": 41,
    "utf8mb4": 45,
    "cp1251": 51,
    "cp1256": 57,
    "cp1257": 59,
    "cp932": 95,
    "eucjpms": 97,
}


def default_collation(character_set: str) -> int:
    """Return the id of a character set's default collation, or utf8mb3's if Python lacks the set."""
    return _DEFAULT_COLLATIONS.get(character_set, UTF8MB3_GENERAL_CI)


def codec_of_collation(collation: int) -> str:
    """Return the Python codec that decodes names in a collation's character set.

    Unlisted collations get UTF-8: the newer ones (uca1400 and the like) nearly all belong to Unicode
    character sets, and Python lacks the few sets that remain (dec8, swe7, armscii8, geostd8, keybcs2).
    """
    return _CODECS.get(collation - _NO_PAD if collation // _NO_PAD == 1 else collation, "utf-8")


def _letters(codec: str, runs: dict[int, str]) -> str:
    """Return the characters of all 256 bytes: those of a codec, except for runs that begin at some bytes."""
    table = list(bytes(range(256)).decode(codec, "replace"))
    for first, run in runs.items():
        table[first : first + len(run)] = run
    return "".join(table)


_ARMENIAN = "".join(chr(capital) + chr(capital).lower() for capital in range(0x531, 0x557))
_TABLES = {
    "armscii8": _letters("latin-1", {0xB2: _ARMENIAN}),
    "cp866": _letters("cp866", {0xFC: "ⁿ²"}),
    "dec8": _letters("latin-1", {0xD7: "Œ", 0xDD: "Ÿ", 0xF7: "œ", 0xFD: "ÿ"}),
    "geostd8": _letters("cp1252", {0xC0: "აბგდევზჱთიკლმნჲოპჟრსტჳუფქღყშჩცძწჭხჴჯჰჵ"}),
    "greek": _letters("iso8859-7", {0xA1: "\u02bd\u02bc"}),
    "keybcs2": _letters("cp437", {0x80: "ČüéďäĎŤčěĚĹÍľĺÄÁÉžŽôöÓůÚýÖÜŠĽÝŘťáíóúňŇŮÔšřŕŔ"}),
}
"""Python lacks these character sets or has other letters in them. The tables may differ in mere signs."""


def decode_names(names: bytes, character_set: str) -> str:
    """Decode a client's names for display; a byte that is no character becomes an escape."""
    if table := _TABLES.get(character_set):
        return codecs.charmap_decode(names, "strict", table)[0]
    # MariaDB's euckr includes the further syllables of code page 949.
    codec = "cp949" if character_set == "euckr" else codec_of_collation(default_collation(character_set))
    return names.decode(codec, "backslashreplace")


def is_utf8_collation(collation: int) -> bool:
    """Return whether a collation is one of the usual ones of utf8mb3 or utf8mb4."""
    return collation in (33, 45, 46, 83) or 192 <= collation <= 247 or 2048 <= collation < 2560
