"""These rules classify tokenized SQL as a `Statement`, going by its first words.

`queries` classifies queries, and `refusals` decides what is refused. An unknown statement is `Kind.OTHER`
with a DDL marker: it runs on the leader and is treated as if it could change anything.
"""

import functools
import operator
from collections.abc import Sequence
from dataclasses import replace

from wolfscale.mysql.cursor import Cursor
from wolfscale.mysql.ddl.table_definitions import LoggedTables, logged_tables, merged, what_changes
from wolfscale.mysql.lexer import LexerMode, Token, TokenKind, Tokens, starts_with, tokenize, words_of
from wolfscale.proxy.rules.assignments import assigns_mode, classify_assignments, reported_names
from wolfscale.proxy.rules.ddl import classify_ddl
from wolfscale.proxy.rules.descriptions import classify_explain, classify_show
from wolfscale.proxy.rules.diagnostics import Asked, asked_by, keeps_found_rows, keeps_warnings
from wolfscale.proxy.rules.inspections import is_inspection
from wolfscale.proxy.rules.nested_statements import running, with_dynamic_sql
from wolfscale.proxy.rules.procedures import called_procedure
from wolfscale.proxy.rules.queries import classify_query
from wolfscale.proxy.rules.query_tokens import may_call_a_writer
from wolfscale.proxy.rules.refusals import NESTED_KILL, Refusal, compound_refusal, passes_by_value, refusal_of
from wolfscale.proxy.rules.replica_safe import SYSTEM_SCHEMAS
from wolfscale.proxy.rules.statement import (
    UNKNOWN,
    WRITE_WORDS,
    Effect,
    Kind,
    Statement,
    Trait,
    on_leader,
    other_statement,
)
from wolfscale.proxy.rules.traits import with_traits
from wolfscale.proxy.sql.scanner import QUERY_WORDS
from wolfscale.proxy.sql.set_statement import Assignment, parse_assignments
from wolfscale.proxy.sql.splitting import is_compound, split_statements

_ACCOUNT_WORDS = frozenset({"GRANT", "REVOKE"})
_SHARED = 8
"""A statement shares its classification with an equal one among this many before it."""

SOURCE_AMONG_OTHERS = Refusal(
    "a statement that is prepared from an expression must be sent by itself, so that the proxy can check it"
)
"""A query that is refused for this reason can run statement by statement, unless the client sends a file."""


def classify_tokens(tokens: Tokens, mode: LexerMode, node_account: str, *, parses: bool = True) -> Statement:
    """Classify tokenized SQL by the rules, without a cache.

    Without `parses`, the result is either the same or `unparsed`.
    """
    parts = split_statements(tokens.tokens)
    if not parts:
        # The SQL is empty or only comments. The server's response is passed on, and is as harmless as a ping.
        return other_statement("empty", cacheable=False)
    is_uncertain = tokens.executable_comment or not tokens.complete
    parses = parses and len(parts) == 1 and not is_uncertain  # all other SQL stays on the leader anyway
    classified: list[Statement] = []
    for part in parts:
        statement = _classify_one(part, mode, node_account, parses=parses)
        # A classification takes far more memory than a short statement, and most in a long text are equal.
        classified.append(next((each for each in classified[-_SHARED:] if each == statement), statement))
    statement = classified[0] if len(classified) == 1 else _combine(classified, tokens, mode, node_account)
    if _writes_after_execute(parts, classified):
        statement = replace(statement, traits=statement.traits | {Trait.LOCKS_FOR_WRITING})
    if is_uncertain:
        statement = _never_local(statement, tokens)
    tables = _tables(parts, classified)
    inspects = statement.kind in (Kind.READ, Kind.DIAGNOSTICS) or (
        len(parts) == 1
        and tokens.complete
        and not statement.needs_marker
        and is_inspection(parts[0], executable_comment=tokens.executable_comment)
    )
    return replace(
        statement,
        tables=tables,
        inspects=inspects,
        cacheable=statement.cacheable and tables is None,
        asks=functools.reduce(operator.or_, map(asked_by, parts), Asked.NOTHING),
        keeps_found_rows=all(map(keeps_found_rows, parts)),
        keeps_warnings=all(map(keeps_warnings, parts)),
    )


def _writes_after_execute(parts: list[Sequence[Token]], classified: list[Statement]) -> bool:
    """Return whether a query may write under a lock of its EXECUTE, before a response reports the lock."""
    executes = False
    for part, statement in zip(parts, classified, strict=True):
        if executes and statement.may_write:
            return True
        executes = executes or (statement.is_opaque and "EXECUTE" in words_of(part))
    return False


def _tables(parts: list[Sequence[Token]], classified: list[Statement]) -> LoggedTables | None:
    """Return the tables that the statements create, including those in literals that are prepared or run."""
    found: list[LoggedTables] = []
    for part, statement in zip(parts, classified, strict=True):
        # The body of a stored program does not run now, so it is not examined.
        program = is_compound(part) and part[0].word in ("CREATE", "ALTER")
        found += filter(None, (None if program else logged_tables(part), statement.tables))
    if found and len(parts) > 1:
        # The other statements may change settings on which the tables depend.
        found += set(map(what_changes, parts))
    return merged(found) if len(found) > 1 else next(iter(found), None)


def _never_local(statement: Statement, tokens: Tokens) -> Statement:
    """Return the classification of SQL that a server of another version may read differently."""
    return replace(
        on_leader(statement),
        reason=statement.reason if tokens.complete else "has an unclosed quote or comment",
        needs_marker=statement.needs_marker or not tokens.complete,
        may_write=True,
        evaluates=False,
        defines=False,
        user_variables=None,
        cacheable=False,
    )


def _combine(classified: list[Statement], tokens: Tokens, mode: LexerMode, node_account: str) -> Statement:
    effects, leaves_write_locks = Effect.NONE, None
    for statement in classified:
        effects |= statement.effects
        if statement.leaves_write_locks is not None:
            leaves_write_locks = statement.leaves_write_locks
    refusal = next((statement.refusal for statement in classified if statement.refusal is not None), None)
    assignments = tuple(item for statement in classified for item in statement.assignments)
    if refusal is None and assigns_mode(assignments):
        # A sql_mode that the first statement sets changes how the server parses the second.
        refusal = other_mode_refusal(tokens.text, mode, node_account)
    if refusal is None and any(statement.kill for statement in classified):
        refusal = NESTED_KILL
    if refusal is None and any(statement.source is not None for statement in classified):
        refusal = SOURCE_AMONG_OTHERS
    return Statement(
        kind=Kind.OTHER,
        reason="a multi-statement query",
        needs_marker=any(statement.needs_marker for statement in classified),
        effects=effects,
        traits=frozenset().union(*(on_leader(statement).traits for statement in classified)),
        refusal=refusal,
        assignments=assignments,
        schema=any(statement.schema for statement in classified),
        may_write=True,
        one_result=False,
        leaves_write_locks=leaves_write_locks,
        prepares=classified[-1].prepares,
        releases=classified[-1].releases,
        # How the SQL parses in the other mode depends on its literals.
        cacheable=all(statement.cacheable for statement in classified) and not assigns_mode(assignments),
        statement_scoped=frozenset().union(*(statement.statement_scoped for statement in classified))
        - reported_names(assignments),
    )


def other_mode_refusal(text: str, mode: LexerMode, node_account: str) -> Refusal | None:
    """Return the refusal that a multi-statement query would get with NO_BACKSLASH_ESCAPES toggled, if any."""
    other = mode.with_other_escapes()
    for part in split_statements(tokenize(text, other).tokens):
        refusal = compound_refusal(part, node_account)
        if refusal is not None:
            return refusal
    return None


def _classify_one(tokens: Sequence[Token], mode: LexerMode, node_account: str, *, parses: bool) -> Statement:
    if is_compound(tokens):
        is_stored = tokens[0].word in ("CREATE", "ALTER")
        compound = other_statement(
            "a stored program or compound statement",
            needs_marker=True,
            refusal=compound_refusal(tokens, node_account),
            # A block that runs at once may leave any state; defining a stored program leaves none.
            effects=Effect.NONE if is_stored else Effect.PERHAPS_TEMPORARY_TABLES,
            may_write=True,
            one_result=is_stored,
            cacheable=False,
        )
        return compound if is_stored else with_traits(compound, tokens)
    refusal = refusal_of(tokens, node_account)
    if refusal is not None:
        return other_statement("refused", refusal=refusal, cacheable=False)
    statement = with_traits(_classify_by_words(tokens, mode, node_account, parses=parses), tokens)
    # In DDL, a parenthesis after the table name is not a function call.
    calls = statement.kind is Kind.OTHER and not statement.effects & Effect.TEMPORARY_TABLES
    if calls and not statement.may_write and may_call_a_writer(tokens):
        statement = replace(statement, may_write=True)
    if tokens[0].word == "SET" and passes_by_value(tokens):
        return replace(statement, cacheable=False)
    return statement


def _classify_by_words(
    tokens: Sequence[Token], mode: LexerMode, node_account: str, *, parses: bool
) -> Statement:
    first = tokens[0].word
    second = tokens[1].word if len(tokens) > 1 else ""
    if first in QUERY_WORDS:
        return classify_query(tokens, parses=parses)
    if first in WRITE_WORDS or first == "LOAD":
        return _row_change(tokens)
    match first:
        case "SET":
            return _classify_set(tokens, mode, node_account, parses=parses)
        case "USE":
            return Statement(kind=Kind.SETTINGS, reason="changes the default schema", schema=True)
        case "SHOW":
            return classify_show(tokens, parses=parses)
        case "SAVEPOINT" | "RELEASE":
            return Statement(kind=Kind.TRANSACTION, reason="transaction control", savepoint=True)
        case "BEGIN":
            return Statement(kind=Kind.TRANSACTION, reason="transaction control", begins=True)
        case "COMMIT" | "ROLLBACK":
            plain = len(tokens) < 3
            return Statement(
                kind=Kind.TRANSACTION,
                reason="transaction control",
                commit=plain and first == "COMMIT",
                rollback=plain and first == "ROLLBACK",
                savepoint=not plain and first == "ROLLBACK",
                releases=_releases(tokens),
            )
        case "START" if second == "TRANSACTION":
            reads = {"READ", "ONLY"} <= words_of(tokens)
            return Statement(
                kind=Kind.TRANSACTION,
                reason="begins a transaction that only reads" if reads else "transaction control",
                begins=True,
                read_only_start=reads,
            )
        case "PREPARE" | "EXECUTE":
            return _classify_prepare(tokens, mode, node_account)
        case "DEALLOCATE" | "DROP" if first == "DEALLOCATE" or second == "PREPARE":
            return other_statement("drops a prepared statement", effects=Effect.NAMED_STATEMENTS)
        case "EXPLAIN" | "DESCRIBE" | "DESC":
            return classify_explain(tokens, parses=parses)
        case "ANALYZE":
            if second in ("TABLE", "TABLES", "LOCAL", "NO_WRITE_TO_BINLOG"):
                return other_statement("writes statistics", needs_marker=True, may_write=True)
            return other_statement("runs the statement that it explains", may_write=True)
        case "GET":
            return Statement(kind=Kind.DIAGNOSTICS, reason="asks about the session's previous statement")
        case "DO" | "HELP" | "CHECKSUM" | "SIGNAL" | "RESIGNAL":
            return other_statement(
                f"{first} always runs on the leader", evaluates=first in ("DO", "CHECKSUM")
            )
        case "HANDLER":
            return other_statement("opens tables for one session", effects=Effect.HANDLERS)
        case "LOCK" | "UNLOCK":
            locks = Effect.TABLE_LOCKS if first == "LOCK" else Effect.UNLOCKS_TABLES
            writes = "WRITE" in words_of(tokens)
            traits = frozenset({Trait.LOCKS_FOR_WRITING} if writes else ())
            return other_statement(
                "locks or unlocks tables", effects=locks, traits=traits, leaves_write_locks=writes
            )
        case "FLUSH" | "BACKUP":
            locking = first == "BACKUP" or {"LOCK", "EXPORT"} & words_of(tokens)
            return other_statement(
                f"{first} acts on the leader's server",
                needs_marker=True,
                effects=Effect.TABLE_LOCKS if locking else Effect.NONE,
            )
        case "KILL":
            return other_statement("ends a session or its statement, on any node", kill=True, cacheable=False)
        case "CALL":
            return other_statement(
                "calls a procedure, which may do anything",
                needs_marker=True,
                may_write=True,
                one_result=False,
                effects=Effect.PERHAPS_TEMPORARY_TABLES,
                calls=called_procedure(tokens),
            )
        case "CREATE" | "ALTER" | "DROP" | "RENAME" | "TRUNCATE":
            return classify_ddl(tokens)
        case "XA" if second in ("START", "BEGIN", "END", "RECOVER"):
            begins = second in ("START", "BEGIN")
            return other_statement("an XA transaction that is not prepared", begins=begins)
        case "XA" if second == "PREPARE":
            return replace(UNKNOWN, prepares=True)
    if first in _ACCOUNT_WORDS:
        return other_statement("changes accounts", needs_marker=True, cacheable=False, may_write=True)
    return UNKNOWN


def _releases(tokens: Sequence[Token]) -> bool | None:
    """Return whether a COMMIT or ROLLBACK ends the session; see `Statement.releases`."""
    if tokens[-1].word == "RELEASE":
        return tokens[-2].word != "NO"
    return False if "TO" in words_of(tokens) else None


def _row_change(tokens: Sequence[Token]) -> Statement:
    system = any(
        token.name in SYSTEM_SCHEMAS and tokens[number + 1].word == "."
        for number, token in enumerate(tokens[:-1])
    )
    # The tables of `mysql` use Aria, so a change to them is a non-transactional group.
    if system:
        return other_statement("changes a system table", needs_marker=True, may_write=True)
    return Statement(kind=Kind.WRITE, reason="a change of rows", may_write=True)


def _classify_set(tokens: Sequence[Token], mode: LexerMode, node_account: str, *, parses: bool) -> Statement:
    if starts_with(tokens, ("SET", "STATEMENT")):
        position = next((number for number, token in enumerate(tokens) if token.word == "FOR"), None)
        if position is None or position + 1 >= len(tokens):
            return UNKNOWN
        inner = _classify_one(tokens[position + 1 :], mode, node_account, parses=parses)
        settings = parse_assignments(tokens[2:position]) or ()
        if (inner.reads is not None or inner.unparsed) and settings and all(map(_only_limits, settings)):
            return replace(inner, statement_scoped=reported_names(settings))
        outer = Statement(
            kind=Kind.WRITE if inner.kind is Kind.WRITE else Kind.OTHER,
            reason="runs with its own settings (SET STATEMENT)",
            source=inner.source,
            statement_scoped=reported_names(settings),
        )
        return running(outer, inner)
    if starts_with(tokens, ("SET", "SESSION", "AUTHORIZATION")):
        return other_statement(
            "switches the session to another account", effects=Effect.NEW_ACCOUNT, cacheable=False
        )
    assignments = parse_assignments(tokens[1:])
    if assignments is None:
        return UNKNOWN
    return classify_assignments(tuple(assignments))


def _only_limits(setting: Assignment) -> bool:
    """Return whether a setting is one by which JDBC limits a query's time or rows."""
    is_number = [token.kind for token in setting.tokens] == [TokenKind.NUMBER]
    return is_number and setting.name in ("MAX_STATEMENT_TIME", "SQL_SELECT_LIMIT")


def _classify_prepare(tokens: Sequence[Token], mode: LexerMode, node_account: str) -> Statement:
    """Classify PREPARE name FROM x, EXECUTE IMMEDIATE x or EXECUTE name."""
    immediate = starts_with(tokens, ("EXECUTE", "IMMEDIATE"))
    if tokens[0].word == "EXECUTE" and not immediate:
        return other_statement(
            "executes a prepared statement by name",
            needs_marker=True,
            may_write=True,
            one_result=False,
            effects=Effect.PERHAPS_TEMPORARY_TABLES,
        )
    keyword = 1 if immediate else 2
    if not immediate and (len(tokens) < 4 or tokens[2].word != "FROM"):
        return UNKNOWN
    source = tokens[keyword + 1 :]
    if immediate:
        source = Cursor(source).until("USING")
    if not source:
        return UNKNOWN
    effects = Effect.PERHAPS_TEMPORARY_TABLES if immediate else Effect.NAMED_STATEMENTS
    if len(source) == 1 and source[0].kind is TokenKind.STRING:
        inner = classify_tokens(tokenize(source[0].value, mode), mode, node_account, parses=False)
        outer = other_statement(
            "prepares a statement in SQL",
            effects=effects,
            cacheable=False,
            # The literal itself prepares a statement from an expression, which is known only at run time.
            source=(source[0].start, source[0].end) if inner.source is not None else None,
        )
        return with_dynamic_sql(outer, inner)
    return other_statement(
        "prepares a statement whose text is not known yet",
        needs_marker=immediate,
        effects=effects,
        may_write=True,
        one_result=False,
        cacheable=False,
        source=(source[0].start, source[-1].end),
    )
