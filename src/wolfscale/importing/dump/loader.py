"""A dump's statements run in one session, as they do in `mariadb < dump`."""

import re
from collections.abc import Callable

from wolfscale.importing.dump.additions import with_additions
from wolfscale.importing.dump.end_marks import EndMarks
from wolfscale.importing.dump.file import DumpFile
from wolfscale.importing.dump.splitter import Part, Splitter
from wolfscale.importing.errors import ImportFailed
from wolfscale.mysql.client import Connection, Row
from wolfscale.mysql.constants import Status
from wolfscale.mysql.error_numbers import Errno
from wolfscale.mysql.errors import ConnectionLost, ServerError
from wolfscale.mysql.literals import identifier

MAX_WARNINGS = 20
_STATEMENT_BYTES = 1 << 30
"""This is the largest max_allowed_packet."""
_IN_TRANSACTION = int(Status.IN_TRANS)
_SET = rb"(?is)(?:/\*M?!\d*\s*)?SET\s+"
_MAY_CHANGE_CHARACTER_SET = re.compile(_SET + rb".*?(?:NAMES|CHAR)")
_NAMES_CHARACTER_SET = re.compile(_SET + rb"(?:NAMES|CHAR(?:ACTER)?\s*SET)\b")
_CLIENT_COMMAND = re.compile(rb"(?i)\\|(?:source|system|connect|tee|pager)\s")
# Every dump has values for generated columns (1906), and may have deprecated syntax (1287). The note 1588
# says that an event is dropped, since its time has passed.
_WARNING = re.compile(r"Warning \(Code (?!1906|1287|1105\): Event scheduler)|Note \(Code 1588")
_LOST_CHARACTERS = re.compile(r"Warning \(Code (?:1300|1366|1977)\)")
_OTHER_CHARACTER_SET = (
    "The statement is not in UTF-8, and the dump names no character set: give --default-character-set, "
    "such as latin1"
)


class Loader:
    """A loader runs one dump.

    Attributes:
        warnings: the first distinct warnings, and "and more" if there were others.
        marks: what the dump has shown of its end.
    """

    def __init__(self, session: Connection, dump: DumpFile) -> None:
        self.warnings: list[str] = []
        self.marks = EndMarks(dump.name)
        self._session = session
        self._dump = dump
        self._splitter = Splitter()
        self._status = 0
        self._character_set = ""
        self._is_character_set_named = False
        self._uncommitted_line: int | None = None

    async def load(self, progress: Callable[[int, int], None], character_set: str | None) -> None:
        """Run all statements, whose text is in `character_set` or else in UTF-8 until the dump names another.

        Raises:
            ImportFailed: the dump is incomplete, or one of its statements has failed.
        """
        if character_set is not None:
            try:
                await self._session.query(f"SET NAMES {identifier(character_set)}")
            except ServerError as error:
                raise ImportFailed(f"{error.message}: give --default-character-set another name") from error
            self._is_character_set_named = True
        await self._ask_syntax()
        await self._dump.send(self._take, progress)
        await self._take(b"")
        name = self._dump.name
        if rest := self._splitter.rest():
            raise ImportFailed(
                f"{name} is truncated: it ends within the statement or comment of line {rest.line}. Take "
                "another copy. If that statement is whole, end it with its delimiter, usually a semicolon"
                + (f". {_OTHER_CHARACTER_SET}" if self._is_misread(rest) else "")
            )
        self.marks.check_end()
        if self._uncommitted_line is not None:
            raise ImportFailed(
                f"{name} ends without a COMMIT, so the rows from line {self._uncommitted_line} on would be "
                "lost. Take another copy. If it is whole, append the line `COMMIT;`"
            )

    async def _take(self, piece: bytes) -> None:
        self._splitter.feed(piece)
        while part := self._splitter.take(self._status, self._character_set):
            self.marks.see(part)
            if part.is_comment:
                continue
            try:
                await self._run(part)
            except ServerError as error:
                cause = f"ERROR {error.errno} ({error.sqlstate}) at line {part.line}: {error.message}"
                raise self._failure(cause, self._advice(part, error)) from error
            except ConnectionLost as error:
                cause = f"its session has ended at line {part.line}"
                raise self._failure(cause, "Check that statement, and the machine's memory") from error
        if self._splitter.held_bytes > _STATEMENT_BYTES and (rest := self._splitter.rest()):
            raise self._failure(
                f"the statement of line {rest.line} exceeds 1 GB", "Export it in smaller ones"
            )

    async def _run(self, part: Part) -> None:
        for statement in with_additions(part.text):
            for result in await self._session.query_all(statement, _discard):
                self._status = int(result.status)
                if not self._status & _IN_TRANSACTION:
                    self._uncommitted_line = None
                elif result.affected_rows:
                    self._uncommitted_line = self._uncommitted_line or part.line
            if result.warnings and statement is part.text:
                await self._keep_warnings(part)
        if _MAY_CHANGE_CHARACTER_SET.match(part.text):
            self._is_character_set_named |= bool(_NAMES_CHARACTER_SET.match(part.text))
            await self._ask_syntax()

    async def _ask_syntax(self) -> None:
        result = await self._session.query("SELECT CAST(@@character_set_client AS BINARY) LIMIT 1")
        self._status, self._character_set = int(result.status), result.value or ""

    async def _keep_warnings(self, part: Part) -> None:
        for level, code, message in (await self._session.query("SHOW WARNINGS")).rows:
            warning = f"{level} (Code {code}): {message}".encode(errors="replace").decode()
            if _LOST_CHARACTERS.match(warning) and self._is_misread(part):
                raise self._failure(f"{warning} at line {part.line}", _OTHER_CHARACTER_SET)
            if _WARNING.match(warning) and warning not in self.warnings:
                is_full = len(self.warnings) >= MAX_WARNINGS
                self.warnings[MAX_WARNINGS:] = ["and more" if is_full else warning]

    def _is_misread(self, part: Part) -> bool:
        return not self._is_character_set_named and part.text.decode(errors="ignore").encode() != part.text

    def _advice(self, part: Part, error: ServerError) -> str:
        if error.errno == Errno.NO_DB_ERROR:
            return "If this is a dump of one database, name that with --database NAME"
        if _CLIENT_COMMAND.match(part.text):
            return "A dump may not use the client's commands for files, programs or servers: remove that line"
        if self._is_misread(part):
            return _OTHER_CHARACTER_SET
        return "The dump must be SQL of MariaDB 10.6 or later, but no newer than this one"

    def _failure(self, cause: str, advice: str) -> ImportFailed:
        return ImportFailed(f"MariaDB cannot load {self._dump.name}: {cause}. {advice}")


async def _discard(_: Row) -> None:
    """Drop a row of a result, such as that of a sequence's SETVAL."""
