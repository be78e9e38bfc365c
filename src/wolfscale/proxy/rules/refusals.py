"""The cluster refuses these statements for every account, and gives the client the reason.

The tables in this module are matched against the tokens at every position where a statement may start. So
comments, executable comments, SET lists, SET STATEMENT, compound statements, procedure bodies and
multi-statement queries hide nothing. These rules cannot see into a called procedure that was created
elsewhere or that builds dynamic SQL. Such a procedure needs privileges that an application's account does not
have (BINLOG ADMIN, REPLICATION SLAVE ADMIN, ...). Its changes to session variables are detected afterwards,
see `WATCHED_VARIABLES`.
"""

import itertools
import sys
from bisect import bisect_left
from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import dataclass

from wolfscale.mysql.changed_tables import without_settings
from wolfscale.mysql.cursor import Cursor
from wolfscale.mysql.ddl.table_changes import (
    counts_transactions,
    exchanges_file,
    has_nondeterministic_default,
    reads_sequence,
)
from wolfscale.mysql.ddl.table_engines import keeps_rows_elsewhere
from wolfscale.mysql.ddl.versioned_cascades import cascades_in_history
from wolfscale.mysql.error_numbers import Errno
from wolfscale.mysql.lexer import LexerMode, Token, TokenKind, starts_with, tokenize, words_of
from wolfscale.mysql.names import as_utf8, ascii_upper, caseless
from wolfscale.proxy.errors import RefusedStatement
from wolfscale.proxy.rules.global_variables import NESTED, starts_action, why_not_global
from wolfscale.proxy.rules.system_grants import why_not_granted
from wolfscale.proxy.sql.built_kills import builds_sql, spells_kill
from wolfscale.proxy.sql.set_statement import Assignment, Scope, parse_assignments
from wolfscale.proxy.sql.splitting import is_compound


@dataclass(frozen=True, slots=True)
class Refusal:
    """A refusal holds the reason and the error number with which a statement is refused.

    `is_of_setting` says that it protects a variable's value, so that `present_values` may lift it.
    """

    reason: str
    errno: int = Errno.SPECIFIC_ACCESS_DENIED_ERROR
    is_of_setting: bool = False

    def error(self, kind: type[RefusedStatement] = RefusedStatement) -> RefusedStatement:
        """Return the error that the client gets for the refused statement."""
        return kind(self.errno, "42000", f"WolfScale does not allow this: {self.reason}")


_REPLICATION = Refusal(
    "the cluster manages replication and the binary log itself; `wolfscale status` shows their state"
)
_SHUTDOWN = Refusal(
    "SHUTDOWN would commit transactions that no majority has stored; stop the node's service instead"
)
NESTED_KILL = Refusal(
    "KILL could commit a transaction that still waits for a majority; send it as a statement of its own, "
    "over the MySQL protocol and not prepared",
    Errno.NOT_SUPPORTED_YET,
)
KILL_IN_PROGRAM = Refusal(
    "a stored program would run KILL or SHUTDOWN, which could commit a transaction that still waits for a "
    "majority; let the client send each KILL as a statement of its own, or limit statements with "
    "max_statement_time",
    Errno.NOT_SUPPORTED_YET,
)
NODE_ACCOUNT = Refusal("the account belongs to the node itself; change it in the node's configuration")
_PLUGIN = Refusal("plugins are not replicated; load them in the configuration of every node's MariaDB")
_WRITABLE = Refusal(
    "a view could call this function on a follower, and let the session write there; set the access mode "
    "outside the function"
)
NESTED_GLOBAL = Refusal(NESTED, Errno.NOT_SUPPORTED_YET)
_FILLED = Refusal(
    "each server would fill the new column with values of its own; send the ALTER TABLE as a statement of "
    "its own, over the MySQL protocol",
    Errno.NOT_SUPPORTED_YET,
)
_FROM_SEQUENCE = Refusal(
    "each server would fill the new column from its own sequence; add it without this DEFAULT, UPDATE the "
    "rows, then ALTER TABLE ... ALTER COLUMN ... SET DEFAULT",
    Errno.NOT_SUPPORTED_YET,
)

_WRITE_LOCK = Refusal(
    "reads on the other servers would not wait for a LOCK TABLES ... WRITE in a stored program; lock the "
    "tables before you call the program, or use a transaction",
    Errno.NOT_SUPPORTED_YET,
)

_PATH = Refusal(
    "path cannot be changed, because the proxy would check other routines than those that run; write the "
    "routine's database before its name instead",
    is_of_setting=True,
)
"""`path` is a system variable from MariaDB 12.3 on. Programs and tables use that name too."""
_SYSTEM_PATH = (
    ("@@", "PATH"),
    *((scope, "PATH") for scope in ("SESSION", "LOCAL")),
    *(("@@", scope, ".", "PATH") for scope in ("SESSION", "LOCAL")),
)

_TRANSACTION_NUMBERS = Refusal(
    "each server would write its own transaction ids into these columns; give ROW START and ROW END the type "
    "TIMESTAMP(6)",
    Errno.NOT_SUPPORTED_YET,
)

CASCADES_IN_HISTORY = Refusal(
    "each server would write a history of its own when CASCADE or SET NULL changes a table with system "
    "versioning; remove one of the two, or change the rows by a trigger on the parent table",
    Errno.NOT_SUPPORTED_YET,
)
"""This refusal also applies when a table already has system versioning or a cascading foreign key."""

_TABLE_FILE = Refusal(
    "the other servers would not have the file; import it on a server outside the cluster, and copy the rows "
    "from there (mariadb-dump)",
    Errno.NOT_SUPPORTED_YET,
)
ROWS_ELSEWHERE = Refusal(
    "each server would send the changes of this table to the remote server, which would get them once for "
    "each node; make it a TEMPORARY table",
    Errno.NOT_SUPPORTED_YET,
)
"""This refusal also applies when the engine is the default one, or that of a table which LIKE copies."""

_SERVER = Refusal(
    "MariaDB does not log the statement, so it would change one server only; change the rows of "
    "mysql.servers instead, then run FLUSH PRIVILEGES",
    Errno.NOT_SUPPORTED_YET,
)

REFUSED_STATEMENTS: tuple[tuple[tuple[str, ...], Refusal], ...] = (
    (("CHANGE", "MASTER"), _REPLICATION),
    (("CHANGE", "REPLICATION"), _REPLICATION),
    (("START", "SLAVE"), _REPLICATION),
    (("START", "REPLICA"), _REPLICATION),
    (("START", "ALL"), _REPLICATION),
    (("STOP", "SLAVE"), _REPLICATION),
    (("STOP", "REPLICA"), _REPLICATION),
    (("STOP", "ALL"), _REPLICATION),
    (("RESET", "SLAVE"), _REPLICATION),
    (("RESET", "REPLICA"), _REPLICATION),
    (("RESET", "MASTER"), _REPLICATION),
    (("PURGE", "BINARY"), _REPLICATION),
    (("PURGE", "MASTER"), _REPLICATION),
    (("SHUTDOWN",), _SHUTDOWN),
    (("INSTALL",), _PLUGIN),
    (("UNINSTALL",), _PLUGIN),
    (("CREATE", "SERVER"), _SERVER),
    (("CREATE", "OR", "REPLACE", "SERVER"), _SERVER),
    (("ALTER", "SERVER"), _SERVER),
    (("DROP", "SERVER"), _SERVER),
)
"""Statements that start with these words are refused for the given reasons."""

# Each reason continues the sentence "... cannot be changed, because".
_OWN_LOG = "the session's changes would not reach the other servers"
_OWN_GTID = "the cluster assigns all GTIDs, and the servers could otherwise differ without an error"
_ELECTED = "the cluster's election decides which server accepts writes"
_VECTORS = "the other servers would create vector indexes without it; write VECTOR INDEX (v) {} instead"
_STOPWORDS = (
    "the other servers would create full-text indexes without it; give every node the option in "
    "[database] options"
)

REFUSED_VARIABLES: dict[str, str] = {
    "SQL_LOG_BIN": _OWN_LOG,
    "SKIP_REPLICATION": _OWN_LOG,
    "BINLOG_FORMAT": "the binary log must hold rows, or replicas could compute other values",
    "BINLOG_ROW_IMAGE": "the binary log must hold full rows",
    "SERVER_ID": _OWN_GTID,
    "PSEUDO_SLAVE_MODE": _OWN_LOG,
    "OLD_MODE": "the other servers would keep another meaning of names such as `utf8`",
    "OLD_PASSWORDS": "the other servers would store another password hash for the same account",
    "INNODB_COMPRESSION_DEFAULT": (
        "the other servers would create tables without it; write PAGE_COMPRESSED=1 in CREATE TABLE"
    ),
    "INNODB_DEFAULT_ENCRYPTION_KEY_ID": (
        "the other servers would create tables without it; write ENCRYPTION_KEY_ID in CREATE TABLE"
    ),
    "ENFORCE_STORAGE_ENGINE": "the other servers would create tables in the engine that the statement names",
    "MHNSW_DEFAULT_DISTANCE": _VECTORS.format("DISTANCE=cosine"),
    "MHNSW_DEFAULT_M": _VECTORS.format("M=8"),
    "INNODB_FT_ENABLE_STOPWORD": _STOPWORDS,
    "INNODB_FT_SERVER_STOPWORD_TABLE": _STOPWORDS,
    "INNODB_FT_USER_STOPWORD_TABLE": _STOPWORDS,
    "READ_ONLY": _ELECTED,
    "SUPER_READ_ONLY": _ELECTED,
}
"""No SET may change these variables in any scope; `_refused_variable` adds two families by prefix."""

_OFF = frozenset({"OFF", "FALSE", "0", "DEFAULT"})
_PASSING_WHEN_OFF = frozenset({"OLD_PASSWORDS"})
"""These otherwise refused variables may be switched off."""

WATCHED_VARIABLES = frozenset(
    {
        b"sql_log_bin",
        b"skip_replication",
        b"binlog_format",
        b"binlog_row_image",
        b"server_id",
        b"gtid_domain_id",
        b"gtid_seq_no",
        b"pseudo_slave_mode",
    }
)
"""The leader's MariaDB tracks these refused session variables, and reports any SET by a stored program."""

_FAMILIES = (
    ("GTID_", _OWN_GTID),
    ("RPL_SEMI_SYNC_", "the cluster uses it to make each commit wait for a majority"),
)


def _refused_variable(name: str) -> Refusal | None:
    reason = REFUSED_VARIABLES.get(name)
    if reason is None:
        reason = next((why for prefix, why in _FAMILIES if name.startswith(prefix)), None)
    return (
        Refusal(f"{name.lower()} cannot be changed, because {reason}", is_of_setting=True) if reason else None
    )


_ACCOUNT_HEADS = (
    ("ALTER", "USER"),
    ("CREATE", "USER"),
    ("CREATE", "OR", "REPLACE", "USER"),
    ("DROP", "USER"),
    ("RENAME", "USER"),
    ("GRANT",),
    ("REVOKE",),
)
# Inside a compound statement, a statement may start after any of these words, not only after a semicolon.
_STARTERS = frozenset(
    {
        "AS",
        "ATOMIC",
        "BEGIN",
        "DATA",
        "DETERMINISTIC",
        "DO",
        "ELSE",
        "FOUND",
        "IS",
        "LOOP",
        "REPEAT",
        "ROW",
        "SQL",
        "SQLEXCEPTION",
        "SQLWARNING",
        "THEN",
    }
)
_CLAUSES = frozenset({"COMMENT", "SQL", "ROW", "HANDLER"})
_ROW_CHANGES = frozenset({"UPDATE", "INSERT", "REPLACE", "LOAD"})
_READ_TO_THE_END = _ROW_CHANGES | {
    *("SET", "DELETE", "CREATE", "ALTER", "DROP", "RENAME", "TRUNCATE", "GRANT", "REVOKE")
}
_HEAD_TOKENS = 4
"""No rule needs more of a statement inside another, unless its first word is in `_READ_TO_THE_END`."""
MAX_DEPTH = 8
"""Statements may be nested this deeply without a semicolon between them, since each is read to its end."""
TOO_DEEP = Refusal(
    f"more than {MAX_DEPTH} statements are nested in one, so the proxy cannot check them; list all settings "
    "in one SET STATEMENT, and send dynamic SQL directly",
    Errno.NOT_SUPPORTED_YET,
)


def refusal_of(tokens: Sequence[Token], node_account: str = "", *, depth: int = 0) -> Refusal | None:
    """Return the refusal for a single statement, or None if the statement is allowed.

    Args:
        tokens: the statement's tokens, without the semicolon.
        node_account: the name of the node's own account on its MariaDB, or "" if there is none.
        depth: the number of statements around this one; the proxy does not see when a nested one runs.
    """
    if depth > MAX_DEPTH:
        return TOO_DEEP
    if len(tokens) > 1 and tokens[1].word == ":=":
        # In Oracle mode this sets a program variable or, if there is none of that name, a session variable.
        return _refused_variable(caseless(tokens[0].value))
    for words, refusal in REFUSED_STATEMENTS:
        if starts_with(tokens, words) and not _is_harmless(tokens, words):
            return refusal
    if depth and starts_with(tokens, ("KILL",)):
        return NESTED_KILL
    if starts_with(tokens, ("SET",)):
        return _set_refusal(tokens[1:], node_account, depth)
    if has_nondeterministic_default(tokens) and (depth or reads_sequence(tokens)):
        return _FROM_SEQUENCE if reads_sequence(tokens) else _FILLED
    if counts_transactions(tokens):
        return _TRANSACTION_NUMBERS
    if cascades_in_history(tokens):
        return CASCADES_IN_HISTORY
    if exchanges_file(tokens):
        return _TABLE_FILE
    if keeps_rows_elsewhere(tokens):
        return ROWS_ELSEWHERE
    for inner in _literal_sql(tokens):
        if (refusal_within := compound_refusal(inner, node_account, depth=depth)) is not None:
            return refusal_within
    if (reason := why_not_granted(tokens)) is not None:
        return Refusal(reason)
    if node_account and any(starts_with(tokens, head) for head in _ACCOUNT_HEADS):
        return NODE_ACCOUNT if _names_account(tokens, node_account) else None
    return None


def _literal_sql(tokens: Sequence[Token]) -> Iterator[Sequence[Token]]:
    """Yield the SQL in PREPARE s FROM '...' or EXECUTE IMMEDIATE '...', read with and without escapes."""
    if starts_with(tokens, ("PREPARE",)) or starts_with(tokens, ("EXECUTE", "IMMEDIATE")):
        for token in tokens[2:4]:
            if token.kind is TokenKind.STRING:
                for backslash_escapes in (True, False) if "\\" in token.value else (True,):
                    yield tokenize(token.value, LexerMode(backslash_escapes, False, sys.maxsize)).tokens


def _is_harmless(tokens: Sequence[Token], words: tuple[str, ...]) -> bool:
    # START ALL and STOP ALL control replication only when SLAVES or REPLICAS follows.
    return words[-1] == "ALL" and (len(tokens) < 3 or tokens[2].word not in ("SLAVES", "REPLICAS"))


def compound_refusal(tokens: Sequence[Token], node_account: str = "", *, depth: int = 0) -> Refusal | None:
    """Return the first refusal for a statement inside a compound statement or stored program, if any."""
    is_function = "FUNCTION" in itertools.takewhile(lambda word: word != "(", (each.word for each in tokens))
    is_program = bool(tokens) and is_compound(tokens)
    for statement in _statements(tokens):
        if statement is None:
            return TOO_DEEP
        refusal = refusal_of(statement, node_account, depth=depth + 1)
        if refusal is not None:
            return refusal
        if is_function and _lets_next_transaction_write(statement):
            return _WRITABLE
        if is_program and any(map(_locks_for_writing, _literal_sql(statement))):
            return _WRITE_LOCK
    return KILL_IN_PROGRAM if is_program and builds_sql(tokens) and spells_kill(tokens) else None


def _locks_for_writing(tokens: Sequence[Token]) -> bool:
    return starts_with(without_settings(tokens), ("LOCK",)) and "WRITE" in words_of(tokens)


def _lets_next_transaction_write(tokens: Sequence[Token]) -> bool:
    """Return whether a statement may end read-only mode in the one way that MariaDB does not report."""
    assignments = parse_assignments(tokens[1:]) if starts_with(tokens, ("SET",)) else None
    return any(
        item.scope is Scope.NEXT_TRANSACTION
        and (item.name.endswith("READ_ONLY") or "WRITE" in words_of(item.tokens))
        for item in assignments or ()
    )


def statements_in(tokens: Sequence[Token], depth: int = 0) -> Iterator[Sequence[Token]]:
    """Yield whatever may be a statement in SQL, also in its stored programs and its dynamic SQL.

    One that follows no semicolon has only its first tokens, unless it is DML, DDL, SET, GRANT or REVOKE.

    Raises:
        RefusedStatement: the statements are nested too deeply.
    """
    for found in _statements(tokens):
        if found is None or depth > MAX_DEPTH:
            raise TOO_DEEP.error()
        if statement := without_settings(found):
            yield statement
            for inner in _literal_sql(statement):
                yield from statements_in(inner, depth + 1)


def _statements(tokens: Sequence[Token]) -> Iterator[Sequence[Token] | None]:
    """Yield the tokens of whatever may be a statement, or None for one that is nested too deeply.

    Most of the possible starts lie inside a statement, such as after each row of an INSERT. Only a few
    between two semicolons are read to their end, so that the time grows no faster than the SQL.
    """
    ends = [*(number for number, token in enumerate(tokens) if token.word == ";"), len(tokens)]
    counts = Counter[tuple[int, str, bool]]()
    # A keyword and the word before it may both mark one start.
    for start in dict.fromkeys(_statement_starts(tokens)):
        end = ends[bisect_left(ends, start)]
        if start == end:
            continue
        if start and tokens[start - 1].word != ";":
            if (verb := tokens[start].word) not in _READ_TO_THE_END:
                end = min(end, start + _HEAD_TOKENS)
            else:
                is_other = _is_no_verb(tokens, start)
                counts[end, verb, is_other] += 1
                if counts[end, verb, is_other] > MAX_DEPTH:
                    yield from () if is_other else (None,)
                    continue
        yield tokens[start:end]


def _is_no_verb(tokens: Sequence[Token], start: int) -> bool:
    """Return whether a word is certainly a name, a function or a part of a column's definition."""
    if tokens[start - 1].word in (".", "@") and tokens[start - 1].end == tokens[start].start:
        return True
    match [token.word for token in tokens[start : start + 3]]:
        case ["SET" | "INSERT" | "REPLACE" | "TRUNCATE", "(", *_]:
            return True
        case ["SET", "NULL" | "DEFAULT", *rest]:
            return rest not in (["ROLE"], ["."])
    return False


def _statement_starts(tokens: Sequence[Token]) -> Iterator[int]:
    yield 0
    changes_rows = False
    for number, token in enumerate(tokens):
        word = token.word
        if word in _CLAUSES and (body := _after_clause(tokens, number)) < len(tokens):
            yield body
        if token.kind is TokenKind.SYMBOL:
            if word not in (";", ":", ")"):
                continue
            changes_rows = changes_rows and word == ")"
        elif token.kind is not TokenKind.WORD:
            continue
        elif word in _ROW_CHANGES:
            changes_rows = True
            continue
        elif word == "SET":
            # No keyword marks the start of a statement after HANDLER FOR ... or a routine's characteristics.
            # So every SET counts as a statement, except in UPDATE, INSERT, LOAD and CHARACTER SET.
            if not changes_rows and number and tokens[number - 1].word not in ("CHARACTER", "CHAR"):
                yield number
            continue
        elif word not in _STARTERS:
            continue
        else:
            changes_rows = False
        if number + 1 < len(tokens) and (word != ")" or tokens[number + 1].word != ","):
            yield number + 1


def _after_clause(tokens: Sequence[Token], start: int) -> int:
    """Return the end of a clause at `start` that a body may follow, or else the number of tokens."""
    if start + 1 == len(tokens):
        return len(tokens)
    match tokens[start].word, tokens[start + 1].word:
        case "COMMENT", _ if tokens[start + 1].kind is TokenKind.STRING:
            return start + 2
        case ("SQL", "SECURITY") | ("ROW", "FOLLOWS" | "PRECEDES"):
            return start + 3
        case "HANDLER", "FOR":
            for end in range(start + 3, len(tokens)):
                if tokens[end].word != "," and tokens[end - 1].word not in (",", "NOT", "SQLSTATE", "VALUE"):
                    return end
    return len(tokens)


def _set_refusal(tokens: Sequence[Token], node_account: str, depth: int) -> Refusal | None:
    if starts_with(tokens, ("SESSION", "AUTHORIZATION")):
        return NODE_ACCOUNT if node_account and _names_account(tokens[2:], node_account) else None
    if starts_with(tokens, ("STATEMENT",)):
        split = next((number for number, token in enumerate(tokens) if token.word == "FOR"), len(tokens))
        settings = parse_assignments(tokens[1:split]) if split < len(tokens) else None
        if any(item.name == "PATH" for item in settings or ()):
            return _PATH
        return _assignments_refusal(tokens[1:split], node_account, nested=True) or refusal_of(
            tokens[split + 1 :], node_account, depth=depth + 1
        )
    if _surely_sets_path(tokens):
        return _PATH
    return _assignments_refusal(tokens, node_account, nested=depth > 0)


def _surely_sets_path(tokens: Sequence[Token]) -> bool:
    """Return whether the list of a SET names `path` in a way that no column or program's variable can be."""
    if starts_with(tokens, ("PATH",)) and len(tokens) > 1 and tokens[1].kind is TokenKind.STRING:
        return True
    targets = (
        itertools.takewhile(lambda token: token.word not in ("=", ":="), item)
        for item in Cursor(tokens).items()
    )
    return any(tuple(token.name for token in target) in _SYSTEM_PATH for target in targets)


def _assignments_refusal(tokens: Sequence[Token], node_account: str, *, nested: bool) -> Refusal | None:
    assignments = parse_assignments(tokens)
    if assignments is None:
        # The server will probably reject this SET too. In case it does not, no refused name may occur in it.
        for token in tokens:
            refusal = NESTED_GLOBAL if token.name == "GLOBAL" else _refused_variable(caseless(token.name))
            if refusal is not None:
                return refusal
        return None
    refusals = (assignment_refusal(item, node_account, nested=nested) for item in assignments)
    return next((refusal for refusal in refusals if refusal is not None), None)


def assignment_refusal(assignment: Assignment, node_account: str, *, nested: bool) -> Refusal | None:
    """Return the refusal for one item of a SET, if any; `nested` says that it is in another statement."""
    if assignment.scope in (Scope.SESSION, Scope.GLOBAL):
        refusal = _refused_variable(assignment.name)
        if refusal is not None and not _passes(assignment):
            return refusal
        if assignment.name == "PATH" and not nested:
            return _PATH
    if assignment.scope is Scope.GLOBAL:
        reason = why_not_global(assignment)
        if reason is not None:
            return Refusal(reason, is_of_setting=not starts_action(assignment))
        return NESTED_GLOBAL if nested else None
    if assignment.scope is Scope.ACCOUNT and node_account and _names_account(assignment.tokens, node_account):
        return NODE_ACCOUNT
    return None


def passes_by_value(tokens: Sequence[Token]) -> bool:
    """Return whether a SET names a variable that is allowed or refused depending on its value."""
    return any(token.name in _PASSING_WHEN_OFF for token in tokens)


def _passes(assignment: Assignment) -> bool:
    """Return whether an otherwise refused variable is set to one of its harmless values."""
    value = assignment.tokens[0].value.upper() if len(assignment.tokens) == 1 else ""
    return assignment.name in _PASSING_WHEN_OFF and value in _OFF


def _names_account(tokens: Sequence[Token], account: str) -> bool:
    """Return whether the tokens contain this account name in a position where an account may appear.

    A string, quoted identifier or bare word counts unless it follows `@` (a host) or is next to `.` (a
    schema). Bare words are compared case-insensitively, since the lexer upper-cases them, although MariaDB's
    user names are case-sensitive.
    """
    for number, token in enumerate(tokens):
        before = tokens[number - 1].word if number else ""
        after = tokens[number + 1].word if number + 1 < len(tokens) else ""
        if before in ("@", ".") or after == "." or before in ("BY", "AS", "ON"):
            continue
        if token.kind is TokenKind.WORD and as_utf8(token.word) == ascii_upper(account):
            return True
        if token.kind in (TokenKind.STRING, TokenKind.QUOTED) and as_utf8(token.value) == account:
            return True
    return False
