"""This module generates docs/configuration.md from the models, so that the page always matches the code."""

import re

from pydantic.fields import FieldInfo
from pydantic_core import PydanticUndefined

from wolfscale.config.reloading import RELOADABLE
from wolfscale.config.shape import SECTIONS

EXAMPLE = """\
[node]
id = "node-1"
bind_address = "0.0.0.0:7400"

[database]
host = "127.0.0.1"       # absent: managed
port = 3306
database = "myapp"
user = "wolfscale"
password = "secret"      # or password_file, or ${ENV}

[cluster]
peers = ["192.168.1.11:7400", "192.168.1.12:7400"]
heartbeat_interval_ms = 500
election_timeout_ms = 2000

[api]
bind_address = "0.0.0.0:8080"
"""

_HEAD = """\
# Configuration

For whoever configures a node or a proxy: every key of `wolfscale.toml`.

The file is looked for in this order: `--config`, the variable `WOLFSCALE_CONFIG`, the working
directory, `/etc/wolfscale/wolfscale.toml`. Only `[node] id` is required. `wolfscale init` writes a
commented file, and `wolfscale validate` lists everything that is wrong, with the line and the
likely intended key.

* `${NAME}` in any value is replaced by the environment variable `NAME`, which must be set. Write
  `$${` for a literal `${`.
* Keywords such as `"auto"` may have any letter case, and so may `true` and `false` in a variable.
  Keys are in lower case. Names, paths and passwords count as you type them.
* Paths are absolute or begin with `~`.
* Addresses are `host:port`, `[v6-address]:port`, or `:port` for every address of the machine.
* The file, and the files with passwords that it names, are UTF-8. A byte-order mark and Windows'
  line ends do no harm.
* A [reload](operations.md#change-the-configuration) applies the keys marked with ↻. All others
  need a restart.

"""

_FOOT = """\

This page is written by `make reference`; change `src/wolfscale/config/models.py` instead.
"""

_TITLES = {
    "accounts": "Accounts and TLS",
    "consistency": "What a read sees",
    "existing-server": "From a running MariaDB to a cluster",
    "http": "The HTTP API",
    "migrations": "Schema changes",
    "sizing": "Sizing and limits",
    "transaction-reads": "Reads in transactions",
}
"""These pages of the manual have another title than their file's name."""


def configuration_reference() -> str:
    """Return docs/configuration.md as Markdown: an example, then a table for each section."""
    parts = [_HEAD, "```toml\n", EXAMPLE, "```\n"]
    for name, model in SECTIONS.items():
        summary = (model.__doc__ or "").strip().splitlines()[0]
        parts.append(f"\n## [{name}]\n{summary}\n\n| key | type | default | meaning |\n|---|---|---|---|\n")
        for key, field in model.model_fields.items():
            meaning = (field.description or "").replace("|", "\\|")
            meaning = re.sub(r"docs/([\w-]+)\.md", _link, meaning)
            mark = " ↻" if (name, key) in RELOADABLE else ""
            parts.append(f"| `{key}`{mark} | {_type(field)} | {_default(field)} | {meaning} |\n")
    parts.append(_FOOT)
    return "".join(parts)


def _link(page: re.Match[str]) -> str:
    name = page[1]
    return f"[{_TITLES.get(name, name.replace('-', ' ').capitalize())}]({name}.md)"


def _type(field: FieldInfo) -> str:
    text = str(field.annotation)
    for mark, name in (
        ("dict", "table of texts"),
        ("tuple", "list of texts"),
        ("bool", "true or false"),
        ("'auto'", 'number or `"auto"`'),
        ("int", "number"),
        ("Durability", "text"),
        ("SecretStr", "text"),
        ("Path", "path"),
    ):
        if mark in text:
            return name
    return "text"


def _default(field: FieldInfo) -> str:
    if field.default is None or field.default is PydanticUndefined:
        return ""
    if isinstance(field.default, bool):
        return f"`{str(field.default).lower()}`"
    if isinstance(field.default, dict):
        return "`{}`"
    if isinstance(field.default, tuple):
        return "`[]`"
    return f'`"{field.default}"`' if isinstance(field.default, str) else f"`{field.default}`"
