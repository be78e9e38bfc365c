"""These checks examine the members' settings, and the options and plugins of their MariaDB servers."""

from collections.abc import Iterator

from wolfscale.api.dashboard_models import Finding
from wolfscale.api.findings.seen import Seen
from wolfscale.api.findings.wording import info, listed, names, printable, warning
from wolfscale.api.models import SettingStatus

SHOWN_VARIABLES = 5


def limited_options(seen: Seen) -> Iterator[Finding]:
    """Report each option that acts otherwise than on a single server, once for all members that have it."""
    for found in dict.fromkeys(each for member in seen.alive for each in member.database.option_effects):
        members = [member.name for member in seen.alive if found in member.database.option_effects]
        finding = warning if found.harmful else info
        yield finding(f"the option {found.option} is set on {names(members)}: {found.effect}", found.remedy)


def mixed_password_rules(seen: Seen) -> Iterator[Finding]:
    """Report the first variable of a password validation plugin that differs between the members."""
    known = {
        member.name: rules for member in seen.alive if (rules := member.database.password_rules) is not None
    }
    for variable in sorted({variable for rules in known.values() for variable in rules}):
        values = {name: rules.get(variable, "not loaded") for name, rules in known.items()}
        if len(set(values.values())) > 1:
            yield warning(
                f"the members have different rules for passwords, such as {variable}: {listed(values)}",
                "give all servers the same plugins and values. A follower needs a repair if it "
                "refuses a password that the leader has accepted",
            )
            return


def differing_settings(seen: Seen) -> Iterator[Finding]:
    """Report each variable or configuration key that has different values on the members."""
    for setting in seen.status.differing_settings:
        if setting.follows_version or len(set(setting.values.values()) - {None}) < 2:
            continue
        yield warning(
            f"the members differ in {_values(setting)}",
            "the cluster's behaviour depends on which member leads or serves a client. "
            + (
                "Give the key one value in every node's wolfscale.toml, and run `wolfscale reload` there"
                if setting.name.startswith("[")
                else "Give the variable one value in [database] options of every node, or in the option "
                "files of external servers, and restart the nodes in turn. SET GLOBAL through a node sets "
                "most variables on all members at once"
            ),
        )


def missing_variables(seen: Seen) -> Iterator[Finding]:
    """Report the variables that only some servers of one version have, once for the same members."""
    missing: dict[str, list[str]] = {}
    for setting in seen.status.differing_settings:
        if members := [name for name, value in setting.values.items() if value is None]:
            missing.setdefault(names(members), []).append(setting.name)
    for where, variables in missing.items():
        more = " and more" if len(variables) > SHOWN_VARIABLES else ""
        yield warning(
            f"MariaDB on {where} lacks variables that other members have: "
            f"{', '.join(variables[:SHOWN_VARIABLES])}{more}",
            "a plugin is probably loaded on some members only, and what uses it fails on the others. Load "
            "the same plugins on every member",
        )


def differing_by_version(seen: Seen) -> Iterator[Finding]:
    """Report in one finding the variables that differ only between versions of MariaDB."""
    if found := [_values(each) for each in seen.status.differing_settings if each.follows_version]:
        yield info(
            f"the members with different versions of MariaDB differ in {'; and in '.join(found)}",
            "a version may have other defaults. If applications rely on a value, set it in [database] "
            "options of every node; then finish the upgrade",
        )


def _values(setting: SettingStatus) -> str:
    """Format a setting with its values: `wait_timeout: 60 on a and b, 30 on c`."""
    members: dict[str, list[str]] = {}
    for name, value in setting.values.items():
        if value is not None:
            members.setdefault(value or "an empty value", []).append(name)
    values = ", ".join(f"{value} on {names(where)}" for value, where in members.items())
    return printable(f"{setting.name}: {values}")
