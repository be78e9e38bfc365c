"""No client may change a database that an import still fills, and MariaDB has no read-only database (pure).

The rule is conservative: it refuses whatever may write, if the default database is closed or the SQL names a
closed one. It does not see what a stored program or a view of another database does.
"""

import re
from collections.abc import Collection, Sequence

from wolfscale.mysql.changed_tables import without_settings
from wolfscale.mysql.lexer import LexerMode, Token, tokenize
from wolfscale.mysql.names import as_utf8, lower_case
from wolfscale.proxy.rules.query_tokens import may_call_a_writer
from wolfscale.proxy.rules.statement import Effect, Kind, Statement
from wolfscale.proxy.sql.database_names import named_databases
from wolfscale.proxy.sql.splitting import is_compound, split_statements

MAX_CHARACTERS = 1 << 16
"""Only so much SQL is taken apart, because the other sessions wait meanwhile."""

_HARMLESS = re.compile(
    r"(GRANT|REVOKE|(CREATE( OR REPLACE)?|ALTER|DROP|RENAME) (USER|ROLE)|SET PASSWORD|DROP PREPARE|DEALLOCATE"
    r"|BEGIN|START|COMMIT|ROLLBACK|SAVEPOINT|RELEASE|XA|LOCK|UNLOCK|FLUSH|BACKUP|HANDLER|GET|HELP"
    r"|EXPLAIN|DESCRIBE|DESC|CHECK|CHECKSUM|ANALYZE TABLE) "
).match
_EVALUATES = re.compile(r"(ANALYZE (FORMAT = JSON )?)?(SELECT|WITH|VALUES|\(|SET|DO|SHOW) ").match


def closed_database(
    statement: Statement, sql: str, schema: str, closed: Collection[str], mode: LexerMode
) -> str | None:
    """Return a closed database that SQL may change, or None if there is none.

    Args:
        statement: the classification of the SQL.
        sql: any number of statements, as `decode_sql` returns them.
        schema: the default database.
        closed: the names of the closed databases.
        mode: the way in which the server reads the SQL.
    """
    if not (statement.may_write or statement.needs_marker or statement.effects & Effect.NAMED_STATEMENTS):
        return None
    names = {lower_case(name): name for name in closed}
    is_long = len(sql) > MAX_CHARACTERS
    if statement.kind is Kind.WRITE or is_long:
        text = _searchable(sql)
        mentioned = (name for form, name in names.items() if form in text or form.replace("`", "``") in text)
        suspect = names.get(lower_case(as_utf8(schema))) or next(mentioned, None)
        # The tables that one DML statement changes stand at its start.
        if (suspect is None) is (statement.kind is Kind.WRITE):
            return suspect
    for part in split_statements(tokenize(sql[:MAX_CHARACTERS], mode).tokens):
        if part[0].word == "USE":
            schema = part[-1].value
        # A read-only query comes this far only after a replica has found that it writes.
        elif statement.kind is Kind.READ or not _only_reads(part):
            for name in (schema, *named_databases(part, mode)):
                if found := names.get(lower_case(as_utf8(name))):
                    return found
    return None


def _searchable(sql: str) -> str:
    """Return SQL in lower case, as it was decoded and as UTF-8; a binary string does not hide a name."""
    if sql.isascii():
        return sql.lower()
    return lower_case(f"{sql} {sql.encode('latin-1', 'replace').decode(errors='replace')}")


def _only_reads(tokens: Sequence[Token]) -> bool:
    """Return whether one statement changes no database, though it may change accounts or the session."""
    head = "".join(f"{token.word} " for token in without_settings(tokens)[:5])
    is_safe = _HARMLESS(head) or (_EVALUATES(head) and not may_call_a_writer(tokens))
    return bool(is_safe) and not is_compound(tokens)
