"""Each column type has some distinct values, among them its extremes and pairs that look alike."""

_TEXTS = ("''", "'a'", "'A'", "'ä'", r"'\\''\0'")
_BYTES = ("x'00'", "x'ff00fe'", "x'6120'", "x'61'")
_LONG = ("''", "'a'", "'a '", "REPEAT('ab', 300)", "CONCAT(REPEAT('ab', 299), 'aB')")
_INTEGER_BITS = {"TINYINT": 8, "SMALLINT": 16, "MEDIUMINT": 24, "INT": 32, "BIGINT": 64}
_MEMBERS = [f"'m{number}'" for number in range(300)]


def _fractions(digits, *seconds):
    tails = ("", f".{'1':0>{digits}}", f".{'9' * digits}") if digits else ("",)
    return tuple(f"'{each}{tail}'" for each in seconds for tail in tails)


VALUES = {
    **{name: (-(2 ** (bits - 1)), -1, 0, 2 ** (bits - 1) - 1) for name, bits in _INTEGER_BITS.items()},
    **{f"{name} UNSIGNED": (0, 2**bits - 2, 2**bits - 1) for name, bits in _INTEGER_BITS.items()},
    "INT(5) ZEROFILL": (0, 7, 2**32 - 1),
    "FLOAT": (0, "1.0000001", "1.0000002", "-3.402823466e38", "1e-45"),
    "FLOAT(9,3)": ("0.1", "123456.789", "-0.001"),
    "DOUBLE": (0, "0.1e0", "0.10000000000000002e0", "1.7976931348623157e308", "-5e-324"),
    "DOUBLE(20,6)": ("0.1", "1234567890123.456789", "-0.000001"),
    "DECIMAL(65,30)": (0, f"-{'9' * 35}.{'9' * 30}", f"0.{'1':0>30}", "-1000000000.000000001"),
    "DECIMAL(9,0)": (0, -1, 999999999),
    "DECIMAL(5,5)": (0, "-0.00001", "0.99999"),
    "BIT(1)": (0, 1),
    "BIT(13)": (0, 1, 256, 8191),
    "BIT(64)": (0, 2**64 - 2, 2**64 - 1),
    "YEAR": (0, 1901, 2000, 2155),
    "DATE": (0, "'0001-01-01'", "'2026-02-31'", "'2026-00-00'", "'9999-12-31'"),
    **{
        f"DATETIME({n})": (0, *_fractions(n, "0001-02-31 00:00:00", "9999-12-31 23:59:59"))
        for n in (0, 1, 4, 6)
    },
    **{
        f"TIMESTAMP({n})": (0, *_fractions(n, "1970-01-02 00:00:01", "2038-01-18 03:14:07"))
        for n in (0, 2, 3, 6)
    },
    **{f"TIME({n})": _fractions(n, "-838:59:59", "-00:00:00", "12:34:56") for n in (0, 1, 3, 5)},
    **dict.fromkeys(("CHAR(3)", "CHAR(255)", "VARCHAR(10)", "VARCHAR(9) COLLATE utf8mb4_nopad_bin"), _TEXTS),
    **{f"CHAR(5) CHARACTER SET {name}": _TEXTS for name in ("latin1", "ucs2", "utf16le", "utf32")},
    "VARCHAR(5) CHARACTER SET sjis": ("''", "'表'", "'a'"),
    "VARCHAR(300)": ("'🐺'", "'🐑'", "'a'", "'a '"),
    **dict.fromkeys(("BINARY(5)", "VARBINARY(9)"), _BYTES),
    "ENUM('', '2', '1', 'it''s', '🐺', 'COMPRESSED')": (1, 2, 3, 4, 5, 6),
    f"ENUM({', '.join(_MEMBERS)})": (0, 1, 256, 300),
    "SET('a', 'b')": (0, 1, 3),
    f"SET({', '.join(_MEMBERS[:64])})": ("''", "'m63'", "'m0,m63'", "'m0'"),
    "INET4": ("'0.0.0.0'", "'10.0.0.0'", "'1.2.3.32'"),
    "INET6": ("'::'", "'::1'", "'2001:db8::'"),
    "UUID": tuple(
        f"'6ccd780c-baba-{part}-{end:012}'" for part in ("1026-9564", "7026-8000") for end in (0, 20)
    ),
}
"""A primary key can have these types."""
LONG_VALUES = {
    **dict.fromkeys(("TINYBLOB", "BLOB", "MEDIUMBLOB", "LONGBLOB"), _BYTES),
    "TINYTEXT": _TEXTS,
    **dict.fromkeys(("TEXT", "MEDIUMTEXT", "LONGTEXT", "VARCHAR(5000)"), _LONG),
    **dict.fromkeys(("TEXT COMPRESSED", "VARCHAR(700) COMPRESSED", "BLOB COMPRESSED"), _LONG),
    "JSON": ("'[1]'", "'[1 ]'", "'null'"),
    "POINT": ("POINT(1, 2)", "POINT(2, 1)"),
    "GEOMETRY": (
        "POINT(0, 0)",
        "ST_GeomFromText('POINT(0 0)', 4326)",
        "LINESTRING(POINT(0, 0), POINT(1, 1))",
    ),
}
ALL_VALUES = VALUES | LONG_VALUES
