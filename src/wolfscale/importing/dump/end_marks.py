"""A dump that was cut between two statements is recognised if its writer always ends with a mark (pure)."""

import re

from wolfscale.importing.dump.splitter import Part
from wolfscale.importing.errors import ImportFailed

_LINE_BYTES = 200
_OPENING_BYTES = 4096
_FRAME = re.compile(rb"--|#|/\*!|SET |START |COMMIT")
_PHPMYADMIN = rb"\n-- phpMyAdmin SQL Dump\n-- version [4-9].*"
_CLIENT_RESTORED = rb"CHARACTER_SET_CLIENT=@OLD_CHARACTER_SET_CLIENT"
_ALL_ENDED = b"-- Dump completed"
_WRITERS = [
    (name, re.compile(rb"%b[^\n]*\Z" % opening, re.DOTALL), re.compile(end))
    for name, opening, end in (
        # See write_footer in client/mysqldump.cc. MySQL Workbench and DBeaver run this program too.
        ("mariadb-dump", rb"\n-- (?:MariaDB|MySQL) dump 10\.", rb"=@OLD_(?:SQL_NOTES|NOTE_VERBOSITY)"),
        ("mariadb-dump", rb"\n/\*!40014 SET @OLD_UNIQUE_CHECKS=", rb"=@OLD_UNIQUE_CHECKS"),
        # ExportSql::exportFooter undoes what the options have put into the header, which may be nothing.
        ("phpMyAdmin", _PHPMYADMIN + rb"\n/\*!40101 SET @OLD_CHARACTER_SET_CLIENT=", _CLIENT_RESTORED),
        ("phpMyAdmin", _PHPMYADMIN + rb"\nSTART TRANSACTION", rb"^COMMIT"),
        ("phpMyAdmin", _PHPMYADMIN + rb"\nSET FOREIGN_KEY_CHECKS=0", rb"^SET FOREIGN_KEY_CHECKS=1"),
        # See EXPORT_FILE_FOOTER in tabletools.pas.
        ("HeidiSQL", rb"\n-- HeidiSQL \S+: ", _CLIENT_RESTORED + rb"|SQL_NOTES=IFNULL\(@OLD_SQL_NOTES"),
        # See Adminer::dumpFooter.
        ("Adminer", rb"\n-- Adminer [4-9]\.", rb"^-- \d{4}-\d\d-\d\d \d\d:\d\d:\d\d"),
        # See SPSQLExporter.m.
        ("Sequel Ace", rb"\n# Sequel (?:Ace|Pro) SQL dump", _CLIENT_RESTORED),
    )
]
"""Each row has a writer, the lines with which it opens a dump, and the mark that must then follow."""


class EndMarks:
    """This follows the dumps in a file, which may have several, and other statements around them.

    Attributes:
        has_any: whether a writer that always ends with a mark has been recognised.
    """

    def __init__(self, name: str) -> None:
        self.has_any = False
        self._name = name
        self._opening = b""
        self._awaited: dict[int, int] = {}

    def see(self, part: Part) -> None:
        """Take the file's next part.

        Raises:
            ImportFailed: a dump begins before the last one of its writer has ended.
        """
        if not _FRAME.match(part.text):
            self._opening = b""
            return
        text = part.text[:_LINE_BYTES]
        self._opening = self._opening[-_OPENING_BYTES:] + b"\n" + text
        for row, (_, opening, end) in enumerate(_WRITERS):
            if row in self._awaited and (end.search(text) or text.startswith(_ALL_ENDED)):
                del self._awaited[row]
                self._opening = b""
            elif opening.search(self._opening):
                if row in self._awaited:
                    raise self._truncated(row, f"before line {part.line}")
                self._awaited[row], self.has_any = part.line, True

    def check_end(self) -> None:
        """Raise `ImportFailed` if the file has ended without a mark."""
        if self._awaited:
            raise self._truncated(min(self._awaited), "at the end")

    def _truncated(self, row: int, place: str) -> ImportFailed:
        return ImportFailed(
            f"{self._name} is truncated: line {self._awaited[row]} opens a dump of {_WRITERS[row][0]}, whose "
            f"last lines are missing {place}. Take another copy. If you have removed them yourself, add the "
            f"line `{_ALL_ENDED.decode()}` in their place"
        )
