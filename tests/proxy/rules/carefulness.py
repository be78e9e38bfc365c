"""A classification that was made without the parser is compared with the final one."""

from dataclasses import replace

from wolfscale.mysql.lexer import tokenize
from wolfscale.proxy.rules.query_tokens import may_call_a_writer
from wolfscale.proxy.rules.statement import Kind, Trait, on_leader


def assert_as_careful(cheap, full, sql, mode):
    """The cheap classification is the full one, or differs only in what lets a query leave the leader."""
    assert not full.unparsed, sql
    if not cheap.unparsed:
        assert cheap == full, sql
        return
    assert cheap.pending is not None, sql
    if cheap.kind is not Kind.READ:
        return  # it waits for the parser
    assert cheap.reads is None, sql
    assert Trait.FROM_TABLE not in cheap.traits, sql
    if full.kind is Kind.READ:
        assert cheap.opens == full.opens, sql
    else:
        # The rules presume a write in what they do not understand. The tokens must rule that out.
        tokens = tokenize(sql.decode("latin-1"), mode).tokens
        assert not may_call_a_writer(tokens), sql
        assert not {"UPDATE", "DELETE"} & {token.word for token in tokens[:-1]}, sql
        full = replace(full, reason=cheap.reason, may_write=False, evaluates=True)
    assert on_leader(cheap) == on_leader(full), sql
