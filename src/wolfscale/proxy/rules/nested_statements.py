"""SET STATEMENT, EXECUTE IMMEDIATE and PREPARE are classified by the statement that they contain."""

from dataclasses import replace

from wolfscale.proxy.rules.diagnostics import Asked
from wolfscale.proxy.rules.refusals import NESTED_KILL
from wolfscale.proxy.rules.statement import Effect, Statement, on_leader, other_statement


def running(outer: Statement, inner: Statement) -> Statement:
    """Return the classification of a statement that runs another, and so has all of its effects.

    It is no simple BEGIN, COMMIT or query, so it gets none of their shortcuts.
    """
    inner = on_leader(inner)
    return replace(
        inner,
        kind=outer.kind,
        reason=outer.reason,
        source=outer.source,
        effects=outer.effects | inner.effects,
        traits=outer.traits | inner.traits,
        statement_scoped=outer.statement_scoped | inner.statement_scoped,
        cacheable=outer.cacheable and inner.cacheable,
        refusal=NESTED_KILL if inner.kill else inner.refusal,
        asks=Asked.NOTHING,
        keeps_found_rows=False,
        keeps_warnings=False,
        user_variables=None,
        may_write=True,
        evaluates=False,
        defines=False,
        kill=False,
        begins=False,
        commit=False,
        rollback=False,
        savepoint=False,
    )


def with_dynamic_sql(outer: Statement, inner: Statement) -> Statement:
    """Return the classification of a PREPARE or EXECUTE IMMEDIATE once its SQL is classified as `inner`."""
    tables = None if inner.tables is None else replace(inner.tables, alone=False)
    if outer.effects & Effect.NAMED_STATEMENTS:
        checked = other_statement(inner.reason, refusal=inner.refusal, kill=inner.kill, tables=tables)
        return replace(running(outer, checked), may_write=False)
    seen = replace(outer, effects=outer.effects & ~Effect.PERHAPS_TEMPORARY_TABLES)
    return running(seen, replace(inner, tables=tables))
