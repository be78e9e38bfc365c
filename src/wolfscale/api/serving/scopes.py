"""One table defines the scope that each route requires.

`monitor` shows the cluster but no row, `read` shows rows too, `write` changes them, and `admin` does whatever
the database's owner may. DDL needs `admin`: a caller that can create a table can also drop one, so a token
for DDL would be an administrator's token under another name.

A request that matches no rule needs `read` if its method is safe, and `admin` otherwise. The router then
responds with 404 or 405, to authorized callers only. A test checks that every route has its own rule.
"""

from dataclasses import dataclass
from enum import IntEnum
from typing import Final


class Scope(IntEnum):
    """A scope is a caller's level of access; a greater scope includes the smaller ones."""

    NOTHING = 0
    """The caller may use only the public routes."""
    MONITOR = 1
    READ = 2
    WRITE = 3
    ADMIN = 4

    @property
    def word(self) -> str:
        """Return the scope's name as it is written in a token file and in messages."""
        return self.name.lower()


@dataclass(frozen=True, slots=True, kw_only=True)
class Rule:
    """A rule gives the scope that requests with one method and path require.

    Attributes:
        method: the HTTP method; HEAD counts as GET.
        path: the URL path; a `*` at its end matches one further segment.
        scope: the scope that the caller must have.
    """

    method: str
    path: str
    scope: Scope

    def covers(self, method: str, path: str) -> bool:
        """Return whether this rule matches a request's method and path."""
        if method != self.method:
            return False
        if not self.path.endswith("/*"):
            return path == self.path
        prefix = self.path.removesuffix("*")
        return path.startswith(prefix) and "/" not in path.removeprefix(prefix)


def _rules(scope: Scope, method: str, *paths: str) -> tuple[Rule, ...]:
    return tuple(Rule(method=method, path=path, scope=scope) for path in paths)


RULES: Final = (
    # Load balancers hold no token. Without one, the response shows only the result and its reason.
    *_rules(Scope.NOTHING, "GET", "/health"),
    # These pages hold no data: their scripts fetch it with the token that the user enters.
    *_rules(Scope.NOTHING, "GET", "/", "/dashboard/assets/*", "/docs", "/docs/*", "/favicon.ico"),
    *_rules(Scope.MONITOR, "GET", "/status", "/cluster", "/cluster/nodes", "/dashboard/data", "/metrics"),
    *_rules(Scope.MONITOR, "GET", "/cluster/statements", "/cluster/history", "/openapi.json"),
    *_rules(Scope.READ, "GET", "/ids"),
    *_rules(Scope.READ, "POST", "/query"),
    *_rules(Scope.WRITE, "POST", "/write/insert", "/write/update", "/write/delete", "/write/batch"),
    *_rules(Scope.ADMIN, "POST", "/write/ddl", "/cluster/leader", "/cluster/remove"),
    *_rules(Scope.ADMIN, "POST", "/cluster/verify", "/cluster/repair", "/cluster/accept-skipped"),
    *_rules(Scope.ADMIN, "POST", "/cluster/backup"),
    *_rules(Scope.ADMIN, "GET", "/cluster/backup/report"),
    # A report names accounts and keys.
    *_rules(Scope.ADMIN, "GET", "/cluster/verify/report", "/cluster/repair/report"),
)

DATA_PATHS: Final = ("/query", "/write/", "/ids")
"""The paths of the data API begin with one of these."""

_SAFE_METHODS: Final = frozenset({"GET", "HEAD", "OPTIONS"})


def is_safe(method: str) -> bool:
    """Return whether an HTTP method is safe, so that its requests change nothing (RFC 9110, 9.2.1)."""
    return method in _SAFE_METHODS


def rule_of(method: str, path: str) -> Rule | None:
    """Return the rule that matches a request, or None if there is none."""
    asked = "GET" if method == "HEAD" else method
    return next((rule for rule in RULES if rule.covers(asked, path)), None)


def needed_scope(method: str, path: str) -> Scope:
    """Return the scope that a request needs; without a rule, `read` for safe methods and else `admin`."""
    rule = rule_of(method, path)
    if rule is not None:
        return rule.scope
    return Scope.READ if is_safe(method) else Scope.ADMIN
