"""Every key takes its keywords in any letter case, wherever they come from; other texts stay as typed."""

import tomllib
from contextlib import suppress
from pathlib import Path

import pytest
from pydantic import SecretStr, ValidationError

from wolfscale.cli.draft import parsed_setting
from wolfscale.config import Config, InvalidConfigError, parse
from wolfscale.config.shape import SECTIONS
from wolfscale.container.variables import document

# The keywords come from pydantic's schema, so a type that the product overlooks fails here.
DEFINITIONS = Config.model_json_schema()["$defs"]
FIELDS = {
    (section, key): field
    for section, model in SECTIONS.items()
    for key, field in DEFINITIONS[model.__name__]["properties"].items()
}


def keywords_in(schema):
    if isinstance(schema, list):
        return [word for part in schema for word in keywords_in(part)]
    if not isinstance(schema, dict):
        return []
    if "$ref" in schema:
        return keywords_in(DEFINITIONS[schema["$ref"].rpartition("/")[2]])
    if schema.get("type") == "object":
        return []  # test_reload.py has the table of levels
    return [schema["const"]] if "const" in schema else schema.get("enum") or keywords_in([*schema.values()])


KEYWORDS = [(*key, word) for key, field in FIELDS.items() for word in keywords_in(field)]
SWITCHES = [key for key, field in FIELDS.items() if "'boolean'" in str(field)]


def read(text, **environment):
    return parse(text, path=Path("wolfscale.toml"), environment=environment)


def of_container(section, key, typed):
    return document({"WOLFSCALE_NODE_ID": "a", f"WOLFSCALE_{section}_{key}".upper(): typed}, {})


def test_walk_finds_literals_enums_and_optional_ones():
    assert {"auto", "full", "strong"} <= {word for _, _, word in KEYWORDS}
    assert {"fsync", "snapshot_isolation"} <= {key for _, key in SWITCHES}


@pytest.mark.parametrize(("section", "key", "word"), KEYWORDS)
def test_keyword_is_taken_in_any_case(section, key, word):
    line = f'node.id = "a"\n{section}.{key} = '
    for typed in (word, word.upper(), word.title()):
        for text in (f'{line}"{typed}"', line + '"${TYPED}"', of_container(section, key, typed)):
            assert getattr(getattr(read(text, TYPED=typed), section), key) == word


@pytest.mark.parametrize(("typed", "meant"), [("TRUE", True), ("False", False)])
def test_switch_is_taken_in_any_case_outside_toml(typed, meant):
    assert read('node.id = "a"\nwal.fsync = "${TYPED}"', TYPED=typed).wal.fsync is meant
    for section, key in SWITCHES:
        assert tomllib.loads(of_container(section, key, typed))[section][key] is meant
        assert parsed_setting(f"{section}.{key}={typed}")[1] is meant
    assert parsed_setting(f"database.password={typed}")[1] == typed


def test_names_paths_and_secrets_stay_as_typed():
    tried = set()
    for section, key in FIELDS.keys() - {each[:2] for each in KEYWORDS}:
        for typed in ("AUTO", "Leader", "TRUE", "/Srv/WAL", "Node:7400", ("FULL",)):
            with suppress(ValidationError):
                required = {"id": "a"} if section == "node" else {}
                found = getattr(SECTIONS[section].model_validate(required | {key: typed}), key)
                assert str(found.get_secret_value() if isinstance(found, SecretStr) else found) == str(typed)
                tried.add(key)
    assert {"id", "database", "password", "data_dir", "bind_address", "options"} <= tried


@pytest.mark.parametrize(
    ("line", "words"),
    [('database.durability = "Fast"', 'not "Fast"'), ("wal.fsync = True", "true and false in lower case")],
)
def test_wrong_word_is_explained(line, words):
    with pytest.raises(InvalidConfigError, match=words):
        read(f'node.id = "a"\n{line}\n')
