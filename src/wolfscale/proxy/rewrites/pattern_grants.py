"""The proxy keeps the system schemas closed to an account that is granted a database pattern (pure).

Such a GRANT becomes a compound statement, which runs with the client's privileges. It first grants SHOW VIEW
on each system schema that the pattern matches. That privilege allows nothing by itself, and its row in
mysql.db overrides the pattern's. So the schemas are closed wherever the statement is interrupted.
"""

import itertools
import re
from collections.abc import Sequence

from wolfscale.mysql.cursor import between_semicolons
from wolfscale.mysql.error_numbers import Errno
from wolfscale.mysql.lexer import LexerMode, Token, decode_sql, encode_sql, quoted, sql_of, tokenize, words_of
from wolfscale.mysql.privileges import SHIELDED
from wolfscale.proxy.rewrites.role_grants import with_named_grantees
from wolfscale.proxy.rewrites.stored_programs import edited, in_literals
from wolfscale.proxy.rules.refusals import Refusal
from wolfscale.proxy.rules.system_grants import DatabaseGrant, matched_schemas, open_privileges, parse_grant

_MENTION = re.compile(rb"GRANT\b|REVOKE\b", re.IGNORECASE)
_READING = frozenset({"USAGE", "SELECT", "SHOW VIEW", "LOCK TABLES"})
_CLOSING = "SHOW VIEW"
_DENIED, _NO_GRANT = int(Errno.DBACCESS_DENIED_ERROR), int(Errno.NONEXISTING_GRANT)
_ESCAPE = "ESCAPE x'5c'"
_UNNAMED = Refusal("the default database matches a system schema; name it: ON name.*")
_NEEDED = Refusal(
    "this grant keeps a system schema closed to the account's database pattern; revoke that first"
)
_ILLEGIBLE = Refusal("the proxy cannot rewrite this GRANT or REVOKE in this character set; use utf8mb4")


def mentions_grants(sql: bytes) -> bool:
    """Return whether the SQL may contain a GRANT or REVOKE."""
    return _MENTION.search(sql) is not None


def with_closed_schemas(sql: bytes, mode: LexerMode, character_set: str) -> bytes:
    """Rewrite each GRANT and REVOKE that bears on a system schema, also in programs and dynamic SQL.

    The same pass applies `role_grants`.

    Raises:
        RefusedStatement: the SQL has characters that Python's codec would change.
    """
    text = decode_sql(sql, character_set)
    if (changed := _rewritten(text, mode)) == text:
        return sql
    if encode_sql(text, character_set) != sql:
        raise _ILLEGIBLE.error()
    return encode_sql(changed, character_set)


def _rewritten(text: str, mode: LexerMode) -> str:
    tokens = tokenize(text, mode).tokens
    edits = list(in_literals(tokens, mode, lambda inner: _rewritten(inner, mode)))
    for statement in map(_from_verb, between_semicolons(tokens)):
        if (grant := parse_grant(statement)) is None:
            steps = with_named_grantees(text, statement, mode)
        else:
            steps = "".join(_Steps(text, grant, account, mode).sql() for account in grant.accounts)
        if steps:
            # Unlike BEGIN, IF is written alike inside and outside of stored programs.
            edits.append((statement[0].start, statement[0].end, f"IF 1 THEN {steps}END IF"))
            # What lies between the tokens stays, since it may be one end of an executable comment.
            edits += [(token.start, token.end, "") for token in statement[1:]]
    return edited(text, edits)


def _from_verb(tokens: Sequence[Token]) -> Sequence[Token]:
    for number, token in enumerate(tokens):
        if token.word in ("GRANT", "REVOKE") and not (number and tokens[number - 1].word in (".", "@")):
            return tokens[number:]
    return ()


class _Steps:
    """This class writes the statements that stand for a GRANT or REVOKE for one account."""

    def __init__(self, text: str, grant: DatabaseGrant, account: Sequence[Token], mode: LexerMode) -> None:
        self._grant = grant
        self._mode = mode
        self._user = account[0]
        name = [account[0], *itertools.takewhile(lambda token: token.word != "IDENTIFIED", account[1:])]
        self._name, self._account = sql_of(text, name), sql_of(text, account)
        self._level = sql_of(text, grant.level)
        self._is_grantable = "GRANT" in words_of(grant.options)
        options = [token for token in grant.options if token.word not in ("GRANT", "OPTION")]
        self._account_options = sql_of(
            text, options[:-1] if options and options[-1].word == "WITH" else options
        )
        self._head = f"{sql_of(text, grant.head)} {self._level}"
        self._original = f"{self._head} {self._account} {sql_of(text, grant.options)}; "

    def sql(self) -> str:
        """Return the statements, or "" if the client's statement can run as it is."""
        grant = self._grant
        may_open = grant.privileges & {"ALL", _CLOSING} if grant.revokes else grant.privileges - _READING
        if grant.pattern is None:
            return self._on_default_database() if may_open else ""
        if grant.system_schema is not None:
            # Who may revoke ALL under the schema's own name can change its tables anyway.
            is_owner = "ALL" in grant.privileges and "\\" not in grant.pattern
            is_checked = grant.revokes and may_open and not is_owner
            return self._unless(self._has_pattern(grant.system_schema), _NEEDED) if is_checked else ""
        # Under lower_case_table_names, MariaDB takes the pattern in lower case.
        schemas = matched_schemas(grant.pattern.lower())
        if grant.revokes:
            return self._revoking(schemas)
        return self._granting(schemas) if schemas and may_open else ""

    def _on_default_database(self) -> str:
        matches = " OR ".join(f"'{schema}' LIKE DATABASE() {_ESCAPE}" for schema in SHIELDED)
        if not self._grant.revokes:
            matches = f"({matches}) AND DATABASE() NOT IN {SHIELDED}"
        return self._unless(matches, _UNNAMED)

    def _has_pattern(self, schema: str) -> str:
        user = {"CURRENT_USER": "REGEXP_SUBSTR(CURRENT_USER,'.*(?=@)')", "CURRENT_ROLE": "CURRENT_ROLE"}.get(
            self._user.word, quoted(self._user.value, self._mode)
        )
        return (
            f"EXISTS (SELECT 1 FROM mysql.db WHERE UPPER(User)=UPPER({user}) "
            f"AND Db REGEXP '[%_]' AND '{schema}' LIKE RTRIM(Db) {_ESCAPE})"
        )

    def _unless(self, condition: str, refusal: Refusal) -> str:
        message = quoted(str(refusal.error()), self._mode)
        signal = f"SIGNAL SQLSTATE '42000' SET MYSQL_ERRNO={refusal.errno:d}, MESSAGE_TEXT={message}"
        return f"IF {condition} THEN {signal}; ELSE {self._original}END IF; "

    def _granting(self, schemas: Sequence[str]) -> str:
        # This step creates the account if the client's statement would. Its options belong here, since
        # changing those of an existing account takes further privileges.
        before, after = f"GRANT USAGE {self._level} {self._account} {self._account_options}; ", ""
        for schema in schemas:
            ways = []
            for number, spelling in enumerate(_spellings(schema), start=1):
                handler = f"CONTINUE HANDLER FOR {_NO_GRANT} SET new_{schema}={number}"
                ways.append(self._block([handler], self._closing(spelling)))
                if privileges := self._passed_on(schema):
                    # As in MariaDB, a grant that the account had on the schema is not widened.
                    passing = f"GRANT {privileges} ON {spelling}.* TO {self._name}"
                    after += f"IF new_{schema}={number} THEN {passing}; END IF; "
            before += self._block([f"EXIT HANDLER FOR {_DENIED} {ways[1].removesuffix('; ')}"], ways[0])
        after = after and self._block([f"CONTINUE HANDLER FOR {_DENIED} DO 0"], after)
        # A handler of the client's own program must not continue with the next step.
        declared = [*(f"new_{schema} INT" for schema in schemas), "EXIT HANDLER FOR SQLEXCEPTION RESIGNAL"]
        option = " WITH GRANT OPTION" if self._is_grantable else ""
        return self._block(declared, f"{before}{self._head} {self._name}{option}; {after}")

    def _revoking(self, schemas: Sequence[str]) -> str:
        steps = "".join(
            self._block(
                [f"EXIT HANDLER FOR {_DENIED}, {_NO_GRANT} DO 0"],
                f"{self._closing(spelling)}REVOKE {privileges} ON {spelling}.* FROM {self._name}; ",
            )
            for schema in schemas
            if (privileges := self._passed_on(schema))
            for spelling in _spellings(schema)
        )
        return steps and self._original + steps

    def _closing(self, spelling: str) -> str:
        """Return a statement that fails if the account has no grant on a schema, and one that closes it."""
        level = f"ON {spelling}.*"
        return f"REVOKE USAGE {level} FROM {self._name}; GRANT {_CLOSING} {level} TO {self._name}; "

    def _passed_on(self, schema: str) -> str:
        """Return the list of the statement's privileges that apply to a system schema too."""
        grant, allowed = self._grant, open_privileges(schema) - {_CLOSING}
        privileges = allowed - {"GRANT OPTION"} if "ALL" in grant.privileges else allowed & grant.privileges
        if self._is_grantable:
            privileges |= {"GRANT OPTION"}
        return ", ".join(sorted(privileges)) if schema in matched_schemas(grant.pattern or "") else ""

    def _block(self, declarations: Sequence[str], body: str) -> str:
        if self._mode.oracle:
            return f"DECLARE {'; '.join(declarations)}; BEGIN {body}END; "
        return f"BEGIN DECLARE {'; DECLARE '.join(declarations)}; {body}END; "


def _spellings(schema: str) -> tuple[str, str]:
    """Return a system schema's name, and a pattern that matches nothing else.

    A grantor whose GRANT OPTION is on `%` alone may use only the latter.
    """
    return f"`{schema}`", f"`{schema[:-1]}\\{schema[-1]}`"
