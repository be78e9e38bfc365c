"""The node watches these variables of its MariaDB, since they act differently in a cluster.

MariaDB sees every client on its unix socket, which it counts as secure, so the proxies enforce its rules for
TLS. docs/configuration.md describes each variable.
"""

from collections.abc import Mapping

from wolfscale.mysql.connection_options import UNHONOURED

_KEY_SOURCES = (
    "aws_key_management_master_key_id",
    "file_key_management_filename",
    "hashicorp_key_management_vault_url",
)
"""A key management plugin alone lets a table be made with `ENCRYPTED=YES`."""
_ENCRYPTION = ("innodb_encrypt_tables", "innodb_encrypt_log", "aria_encrypt_tables", *_KEY_SOURCES)
_NEUTRAL = {
    **{name: option.default for name, option in UNHONOURED.items() if option.default is not None},
    **dict.fromkeys(_KEY_SOURCES, ""),
    "aria_encrypt_tables": "OFF",
    "innodb_encrypt_log": "OFF",
    "innodb_encrypt_tables": "OFF",
    "require_secure_transport": "OFF",
    "secure_timestamp": "NO",
}
"""With these values the variables demand nothing of the cluster."""
_PASSWORD_RULES = (
    "cracklib_password_check_dictionary",
    "password_reuse_check_interval",
    "simple_password_check_digits",
    "simple_password_check_letters_same_case",
    "simple_password_check_minimal_length",
    "simple_password_check_other_characters",
)
"""These variables exist only while their plugins are loaded."""
_FREE_TEXT = frozenset(
    {"cracklib_password_check_dictionary", *(name for name, neutral in _NEUTRAL.items() if not neutral)}
)
"""Peers learn only that these variables are set."""

WATCHED = (*_NEUTRAL, *_PASSWORD_RULES)


def hardening_of(variables: Mapping[str, str]) -> dict[str, str]:
    """Return those of a server's variables that the node watches and that are in effect."""
    return {
        name: "ON" if name in _FREE_TEXT else variables[name]
        for name in WATCHED
        if name in variables and variables[name] != _NEUTRAL.get(name)
    }


def requires_tls(hardening: Mapping[str, str]) -> bool:
    """Return whether the server refuses TCP clients without TLS."""
    return "require_secure_transport" in hardening


def tls_1_3_only(hardening: Mapping[str, str]) -> bool:
    """Return whether the server refuses TLS 1.2, the oldest version that WolfScale accepts."""
    return hardening.get("tls_version") == "TLSv1.3"


def encryption_option(hardening: Mapping[str, str]) -> str | None:
    """Return an option that shows that the server may have encrypted tables, or None."""
    return next((name for name in _ENCRYPTION if name in hardening), None)


def password_rules(hardening: Mapping[str, str]) -> dict[str, str]:
    """Return the variables of the server's password validation plugins."""
    return {name: hardening[name] for name in _PASSWORD_RULES if name in hardening}
