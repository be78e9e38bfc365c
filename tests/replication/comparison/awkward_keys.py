"""These types and values make the ranges of an index hard to get right."""

from tests.support.seeds import CHAOS
from wolfscale.mysql.literals import literal

PIECES = [*"aaAb  \t\0\n'\\-äßæ\u0301\u00a0\u200bÿ表ソเก่🐺🐑", "ch", "ss", "ae", "ll"]
FILLING = ("表\u200b", "🐺\U000e0067")
"""Each pair has the widest characters of a character set, and many collations ignore the second."""
NUMBERS = [
    "0",
    "-0e0",
    "1",
    "-1",
    "0.1",
    "0.11",
    "1e0 / 3",
    "1e-30",
    "1e38",
    "-1e38",
    "16777217",
    "~0",
    "~0 - 1",
]
DATES = [
    f"'{day} {time}'"
    for day in (
        "0000-00-00",
        "0000-01-01",
        "0069-01-01",
        "1970-01-01",
        "2020-00-00",
        "2020-02-31",
        "2020-03-01",
    )
    for time in ("00:00:00", "00:00:00.5", "23:59:59.999")
]
IDS = [
    f"X'{a * 6}{b * 2}{c * 8}'" for a in ("00", "ff") for b in ("00", "11", "70") for c in ("00", "90", "ff")
]
OTHERS = {
    **dict.fromkeys(("BIGINT", "BIGINT UNSIGNED", "INT(5) ZEROFILL", "DECIMAL(65, 30)", "BIT(64)"), NUMBERS),
    **dict.fromkeys(("FLOAT", "DOUBLE", "FLOAT(12, 2)", "DOUBLE(30, 20)", "ENUM('b', 'a')"), NUMBERS),
    **dict.fromkeys(("DATE", "DATETIME", "DATETIME(3)", "TIMESTAMP", "TIMESTAMP(3)"), DATES),
    **dict.fromkeys(("YEAR", "YEAR(2)"), ("0", "1901", "1969", "1970", "2000", "2001", "2069", "2155")),
    **dict.fromkeys(("UUID", "INET6", "BINARY(16)"), IDS),
    "INET4": ("'0.0.0.0'", "'9.0.0.1'", "'10.0.0.1'", "'255.255.255.255'"),
    "INET6 ": ("'::'", "'1111:2222:333::4'", "'1111:2222:333::5'", "'2::'", "'ffff::'"),
    "TIME(2)": ("'-838:59:59'", "'-00:00:00.01'", "0", "'00:00:00.01'", "'24:00:00'", "'838:59:59'"),
}
ALWAYS = [
    "utf8mb4_nopad_bin",
    "utf8mb4_unicode_ci",
    "latin2_czech_cs",
    "tis620_thai_ci",
    "sjis_bin",
    "utf8mb3_unicode_ci",
    "utf8mb4_unicode_520_ci",
    "utf32_unicode_ci",
    "binary",
]
COLLATIONS = (
    "SELECT full_collation_name FROM information_schema.collation_character_set_applicability ORDER BY 1"
)


async def awkward_keys(writer, chance):
    """Return column types, each with literals for it."""
    collations = [row[0] for row in (await writer.query(COLLATIONS)).rows]
    keys = dict(OTHERS)
    for collation in collations if CHAOS else ALWAYS + chance.sample(collations, 6):
        words = [literal("".join(chance.choices(PIECES, k=chance.randrange(4)))) for _ in range(30)]
        for letter, ignored in FILLING:
            words += [literal(letter + end) for end in ("", "\t", ignored * 2)] * 3
        for kind in ("CHAR(3)", "VARCHAR(3)"):
            keys[f"{kind} COLLATE `{collation}`"] = [*words, "'a'", "'a\t'", "'a '"]
    return keys
