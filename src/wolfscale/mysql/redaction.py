"""Text from MariaDB and its tools loses its statements and values here, before a node logs or reports it.

MariaDB does not escape the quotes inside a value, and truncates long messages, so nothing shows where a value
ends. A message is therefore cut where its first value may begin: at any quote that is not known to hold a
name. An unknown message, or one in another language, loses too much rather than too little.
"""

import re

from wolfscale.common.logs import HIDDEN

MAX_CHARACTERS = 600
"""MariaDB's own messages have at most 512 bytes (`MYSQL_ERRMSG_SIZE`), to which a log adds its prefix."""
MAX_LINES = 1000
"""Only this many of a log's last lines are read."""
_ELLIPSIS = "..."

_NAME = r"'[^'\n=]*(?<!\s)'(?!\w)"
_PART = re.compile(
    rf"""
    (?P<harmless>
        \b(?:table|column|field|key|index|database|view|trigger|user|role|variable|option|plugin|engine
            |file|directory|dir\ of|stat\ of|library|socket|character\ set|collation|locale|record\ in
            |failed\ for|error\ -?\d+):?\ {_NAME}(?:[@.]{_NAME})?
      | \bsetting\ value\ {_NAME}\ to\ {_NAME}
      | \b(?:error|errno|errcode):?\ -?\d+\ "[^"\n]*"
      | \bInnoDB:\ Error\ number\ \d+\ means\ '[\w\ /-]*' | '(?:open|create)'\ returned\ OS\ error
      | \bevent\ on\ table\ [^;\n]*;
      | n't\b | [a-z]'s\ (?=[a-z])
      # A replica quotes another message, to which the same rules apply.
      | (?:\berror|\brow\ event:|\bbinary\ log:)\ ' | \bactual\ message='
      | (?<=\S)'(?:\ on\ query\.|,\ error\ code=\d+|\Z)
      | \(format\)='.*?'\ error\ code=
    )
    | (?P<before_value>
        \b(?:query|statement)(?:\ \(\w+\))?:\s
      | \b(?:for\ value|wrong\ partition|stored\ expression|hex)\s
      | \bunknown\ variable\ '[\w-]+=
      | \b(?:tuple|record)\ ?(?=\(info_bits)
      | \A-{{14}}\Z  # the client prints a failed statement after this line
    )
    | ['"] | (?<![^\s*])[0-9a-f]{{32}}
    """,
    re.VERBOSE | re.IGNORECASE,
)
_NEW_ENTRY = re.compile(
    r"(?:\[\d\d\] )?(?:(?:\d{4}-\d\d-\d\d|\d{6}) +\d+:\d\d:\d\d |(?:FATAL )?ERROR\b)|\S*(?:mariadbd|mysqld): "
)


def redact(message: str) -> str:
    """Return a message of MariaDB up to its first statement or value, in at most `MAX_CHARACTERS`."""
    for part in _PART.finditer(message[: 2 * MAX_CHARACTERS]):
        if part["harmless"] is None:
            message = message[: part.end() if part["before_value"] else part.start()] + HIDDEN
            break
    return shorten(message, MAX_CHARACTERS)


def redact_log(text: str) -> list[str]:
    """Return the last non-empty lines of an error log or of a tool's output, each passed through `redact`."""
    lines = text.split("\n")
    kept = []
    # A statement or value may continue on the following lines.
    in_value = len(lines) > MAX_LINES
    for line in lines[-MAX_LINES:]:
        if line.strip() and (not in_value or _NEW_ENTRY.match(line)):
            kept.append(redact(line))
            in_value = kept[-1].endswith(HIDDEN) or len(line) > MAX_CHARACTERS - len(HIDDEN)
    return kept


def shorten(text: str, max_characters: int) -> str:
    """Return the beginning of a text, with a question mark for each character that UTF-8 cannot encode."""
    if len(text) > max_characters:
        text = text[: max_characters - len(_ELLIPSIS)] + _ELLIPSIS
    return text.encode(errors="replace").decode()
