"""These checks examine the members' settings, and the options and plugins of their MariaDB servers."""

from collections.abc import Iterator

from wolfscale.api.dashboard_models import Finding
from wolfscale.api.findings.seen import Seen
from wolfscale.api.findings.texts.settings import Settings
from wolfscale.api.findings.wording import listed, names, printable
from wolfscale.api.models import SettingStatus

SHOWN_VARIABLES = 5


def limited_options(seen: Seen) -> Iterator[Finding]:
    """Report each option that acts otherwise than on a single server, once for all members that have it."""
    for found in dict.fromkeys(each for member in seen.alive for each in member.database.option_effects):
        members = [member.name for member in seen.alive if found in member.database.option_effects]
        alert = Settings.HARMFUL_OPTION if found.harmful else Settings.LIMITED_OPTION
        yield alert.finding(
            option=found.option, nodes=names(members), effect=found.effect, remedy=found.remedy
        )


def mixed_password_rules(seen: Seen) -> Iterator[Finding]:
    """Report the first variable of a password validation plugin that differs between the members."""
    known = {
        member.name: rules for member in seen.alive if (rules := member.database.password_rules) is not None
    }
    for variable in sorted({variable for rules in known.values() for variable in rules}):
        values = {name: rules.get(variable, "not loaded") for name, rules in known.items()}
        if len(set(values.values())) > 1:
            yield Settings.PASSWORD_RULES_DIFFER.finding(variable=variable, values=listed(values))
            return


def differing_settings(seen: Seen) -> Iterator[Finding]:
    """Report each variable or configuration key that has different values on the members."""
    for setting in seen.status.differing_settings:
        if setting.follows_version or len(set(setting.values.values()) - {None}) < 2:
            continue
        alert = Settings.KEY_DIFFERS if setting.name.startswith("[") else Settings.VARIABLE_DIFFERS
        yield alert.finding(setting=_values(setting))


def missing_variables(seen: Seen) -> Iterator[Finding]:
    """Report the variables that only some servers of one version have, once for the same members."""
    missing: dict[str, list[str]] = {}
    for setting in seen.status.differing_settings:
        if members := [name for name, value in setting.values.items() if value is None]:
            missing.setdefault(names(members), []).append(setting.name)
    for where, variables in missing.items():
        more = " and more" if len(variables) > SHOWN_VARIABLES else ""
        yield Settings.VARIABLES_MISSING.finding(
            nodes=where, variables=", ".join(variables[:SHOWN_VARIABLES]) + more
        )


def differing_by_version(seen: Seen) -> Iterator[Finding]:
    """Report in one finding the variables that differ only between versions of MariaDB."""
    if found := [_values(each) for each in seen.status.differing_settings if each.follows_version]:
        yield Settings.DEFAULTS_DIFFER.finding(variables="; and in ".join(found))


def _values(setting: SettingStatus) -> str:
    """Format a setting with its values: `wait_timeout: 60 on a and b, 30 on c`."""
    members: dict[str, list[str]] = {}
    for name, value in setting.values.items():
        if value is not None:
            members.setdefault(value or "an empty value", []).append(name)
    values = ", ".join(f"{value} on {names(where)}" for value, where in members.items())
    return printable(f"{setting.name}: {values}")
