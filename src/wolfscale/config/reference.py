"""This module describes the keys as Markdown, so that docs/configuration.md always matches the models."""

import re

from pydantic.fields import FieldInfo
from pydantic_core import PydanticUndefined

from wolfscale.config.reloading import RELOADABLE
from wolfscale.config.shape import SECTIONS

_TITLES = {
    "backup": "Backup and restore",
    "connecting": "Connecting applications",
    "consistency": "Consistency and transactions",
    "differences": "Differences from one MariaDB server",
    "http": "The HTTP API",
    "import": "Bring your data",
    "migrations": "Schema changes",
    "security": "Accounts and security",
}
"""These pages of the manual have another title than their file's name."""


def configuration_reference() -> str:
    """Return a table for each section as Markdown, with the type, default and meaning of each key."""
    parts = []
    for name, model in SECTIONS.items():
        summary = (model.__doc__ or "").strip().splitlines()[0]
        parts.append(f"\n## [{name}]\n{summary}\n\n| key | type | default | meaning |\n|---|---|---|---|\n")
        for key, field in model.model_fields.items():
            meaning = (field.description or "").replace("|", "\\|")
            meaning = re.sub(r"docs/([\w-]+)\.md(?:#([\w-]+))?", _link, meaning)
            mark = " ↻" if (name, key) in RELOADABLE else ""
            parts.append(f"| `{key}`{mark} | {_type(field)} | {_default(field)} | {meaning} |\n")
    return "".join(parts).lstrip()


def _link(page: re.Match[str]) -> str:
    """Return a link to a page of the manual, or to one of its sections, with its title as the text."""
    name, section = page.groups()
    title = _TITLES.get(section or name, (section or name).replace("-", " ").capitalize())
    file = "" if name == "configuration" else f"{name}.md"
    return f"[{title}]({file}#{section})" if section else f"[{title}]({file})"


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
