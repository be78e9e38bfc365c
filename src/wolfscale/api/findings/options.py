"""These checks examine the options and plugins of the members' MariaDB servers."""

from collections.abc import Iterator

from wolfscale.api.dashboard_models import Finding
from wolfscale.api.findings.seen import Seen
from wolfscale.api.findings.wording import info, listed, names, warning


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
                "give all servers the same plugins and values: a follower needs a repair if it "
                "refuses a password that the leader has accepted",
            )
            return
