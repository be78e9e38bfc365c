"""Messages of MariaDB keep their names and causes, and lose their statements and values."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from wolfscale.mysql.errors import ServerError
from wolfscale.mysql.redaction import MAX_CHARACTERS, MAX_LINES, redact, redact_log

SECRET = "§"
STAMP = "2026-01-02  3:04:05 7 [ERROR] "
WITH_VALUES = (
    "Duplicate entry '{}' for key 'PRIMARY'",
    "Doppelter Eintrag '{}' für Schlüssel 'PRIMARY'",
    "Incorrect integer value: '{}' for column `a`.`b`.`c` at row 1",
    "BIGINT value is out of range in '{}'",
    "Variable 'time_zone' can't be set to the value of '{}'",
    "Foreign key constraint for table 't', record '{}' would lead to a duplicate entry in a child table",
    "You have an error in your SQL syntax near '{}' at line 1",
    "Table has no partition for value {}",
    "Got error 10000 'Error on remote system: 1062: Duplicate entry '{}'' from FEDERATED",
    "Error 'Table 't' already exists' on query. Default database: ''. Query: '{}'",
    "Sort aborted, host: h, user: u, thread: 4, query: {}",
    "Query (0x7f3c): {}",
    "InnoDB: Record in index `a` was not found on update: TUPLE (info_bits=0, 2 fields): {}",
    " len 16384; hex 00ff; asc {};",
    "unknown variable 'file-key-management-filekey={}'",
)
AROUND = (
    "{}",
    "Error '{}' on query. Default database: 'app'. Query: 'DO 1'",
    "Error executing row event: '{}'",
    "Could not execute Write_rows_v1 event on table app.t; {}, Error_code: 1062",
    "Error on master: message (format)='Unknown table '%s'' error code=1051 ; actual message='{}'",
)
PIECES = (SECRET, "'", '"', "`", "\\", "\n", " ", "s ", "t", " on query.", "table '", "[ERROR]", "x" * 300)
values = st.lists(st.sampled_from(PIECES) | st.text(max_size=3)).map(lambda parts: "".join(parts) + SECRET)


@given(st.sampled_from(AROUND), st.sampled_from(WITH_VALUES), values, st.integers(0, 200))
def test_value_of_any_form_is_removed_even_from_a_truncated_message(
    around: str, template: str, value: str, lost: int
) -> None:
    message = around.format(template.format(value))
    for text in (message, message[:-lost]):
        assert SECRET not in redact(text)
        lines = redact_log(f"{STAMP}{text}\n{STAMP}Aborting\n")
        assert SECRET not in "".join(lines)
        assert lines[-1] == f"{STAMP}Aborting"


@given(st.binary(), st.integers(1, 2000))
def test_any_text_becomes_short_and_valid_utf8(data: bytes, times: int) -> None:
    assert len(redact(data.decode(errors="surrogateescape") * times).encode().decode()) <= MAX_CHARACTERS


@pytest.mark.parametrize(
    "message",
    [
        "Table 'app.t' doesn't exist",
        "InnoDB: Error number 24 means 'Too many open files'",
        "InnoDB: File demo/t.ibd: 'open' returned OS error 224.",
        "Access denied for user 'a'@'localhost' (using password: YES)",
        "Error 'Got error 64 'Temp file write failure' from InnoDB' on query. Default database: 'app'.",
        "Error executing row event: 'Got error 194 \"Tablespace is missing for a table\" from InnoDB'",
        "Could not execute Update_rows_v1 event on table app.t; Can't find record in 't'; the event's master",
        "Can't create/write to file '/tmp/a' (Errcode: 28 \"No space left on device\")",
    ],
)
def test_message_with_names_only_is_unchanged(message: str) -> None:
    assert redact(message) == message


@pytest.mark.parametrize("start", [f"{STAMP}Query: '" + "\n" * MAX_LINES, "-" * 14], ids=["long", "client"])
def test_statement_on_lines_of_its_own_is_removed(start: str) -> None:
    assert SECRET not in "".join(redact_log(f"{start}\n{SECRET}\n"))


def test_server_error_keeps_its_message_for_the_client_only() -> None:
    error = ServerError(1062, "23000", WITH_VALUES[0].format(SECRET))
    assert SECRET in error.message
    assert str(error) == "1062 (23000): Duplicate entry [hidden]"
    assert SECRET not in repr(error)
