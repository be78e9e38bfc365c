"""This script prints the licence of every distribution in the environment whose Python runs it."""

import re
import sys
from importlib.metadata import distribution, distributions

COMPILED_FROM = {"sqlglotc": "sqlglot"}
"""These distributions have no licence file, and are the compiled form of one that has."""
INTRODUCTION = """\
WolfScale, and the Python libraries that this package includes. Where other code is linked into a
library, the files in /usr/lib/wolfscale/environment/lib/*/site-packages/*.dist-info/sboms name it
and its licence.
"""
APACHE_TERMS = re.compile(r"(?s)Apache License\s+Version 2\.0, January 2004.*?END OF TERMS AND CONDITIONS")
APACHE_REFERENCE = "See /usr/share/common-licenses/Apache-2.0."
"""Debian's policy, section 12.5, wants this reference in place of the terms."""


def licence_texts(name: str) -> list[str]:
    """Return the licences and notices that a distribution has among its metadata."""
    return [
        APACHE_TERMS.sub(APACHE_REFERENCE, file.read_text(encoding="utf-8"))
        for file in distribution(COMPILED_FROM.get(name, name)).files or []
        if file.parts[0].endswith(".dist-info")
        and re.search("licen[cs]e|copying|notice", "/".join(file.parts[1:]), re.IGNORECASE)
    ]


def main() -> None:
    """Print WolfScale's licence and then the others, and fail if a distribution has none."""
    print(INTRODUCTION)
    for found in sorted(distributions(), key=lambda each: (each.name != "wolfscale", each.name.lower())):
        texts = licence_texts(found.name)
        if not texts:
            sys.exit(f"{found.name} {found.version} has no licence file, so the package cannot include it")
        print(f"==== {found.name} {found.version} ====", *texts, sep="\n\n")


if __name__ == "__main__":
    main()
