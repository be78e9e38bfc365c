"""A probe is a short session that must have the same outcome on a source and on the cluster."""

from dataclasses import dataclass

import pymysql

PASSWORD = "sesame"
SUPERUSER = "boss"


@dataclass(frozen=True)
class Probe:
    """A probe's statements run in a new session of an account.

    Attributes:
        unless_named: the outcomes may differ if a note of the check has this word.
    """

    user: str
    database: str | None
    statements: tuple[str, ...]
    unless_named: str = ""

    def outcome(self, port):
        """Return each statement's rows as bytes, count of rows and generated id, or its error number."""
        outcomes = []
        try:
            with _OldClient(port, self.user, self.database) as session, session.cursor() as cursor:
                for statement in self.statements:
                    try:
                        count = cursor.execute(statement.encode())
                        outcomes.append((cursor.fetchall(), count, cursor.lastrowid))
                    except pymysql.Error as error:
                        outcomes.append(error.args[0])
                cursor.execute("COMMIT")
        except pymysql.Error as error:
            outcomes.append(error.args[0])
        return outcomes


class _OldClient(pymysql.Connection):
    """This client logs in with latin1, and leaves all settings to the server."""

    def __init__(self, port, user, database):
        login = {"user": user, "password": PASSWORD, "database": database, "ssl_disabled": True}
        raw = {"charset": "latin1", "use_unicode": False, "conv": {}, "autocommit": None}
        super().__init__(host="127.0.0.1", port=port, read_timeout=120, **login, **raw)

    def set_character_set(self, *_):
        pass
