"""These alerts concern the members' settings and versions."""

from wolfscale.api.dashboard_models import Severity
from wolfscale.api.findings.texts.alert import Alert, error, info, warning

_DEPENDS = "the cluster's behaviour depends on which member leads or serves a client"


class Settings(Alert):
    """These alerts say that members differ in a setting or version, or that one is unsuitable."""

    KEY_DIFFERS = warning(
        "the members differ in {setting}",
        f"{_DEPENDS}. Give the key one value in every node's wolfscale.toml, and run `wolfscale reload` "
        "there",
        note="Restart the nodes in turn if [the reload](operations.md#change-the-configuration) asks for "
        "that. Standalone proxies are not compared, nor are `[proxy]` and `[api]` on a member without a "
        "vote.",
    )
    VARIABLE_DIFFERS = KEY_DIFFERS.with_step(
        f"{_DEPENDS}. Give the variable one value in [database] options of every node, or in the option "
        "files of external servers, and restart the nodes in turn. SET GLOBAL through a node sets most "
        "variables on all members at once",
        case="For a variable of MariaDB",
    )
    VARIABLES_MISSING = warning(
        "MariaDB on {nodes} lacks variables that other members have: {variables}",
        "a plugin is probably loaded on some members only, and statements that use it fail on the others. "
        "Load the same plugins on every member",
        note="Compare `SHOW PLUGINS`, and see [how to load a plugin](differences.md#authentication-plugins).",
    )
    DEFAULTS_DIFFER = info(
        "the members with different versions of MariaDB differ in {variables}",
        "the versions may have different defaults. If applications rely on a value, set it in [database] "
        "options of every node; then finish the upgrade",
    )
    PASSWORD_RULES_DIFFER = warning(
        "the members have different rules for passwords, such as {variable}: {values}",
        "give all servers the same plugins and values. A follower needs a repair if it refuses a password "
        "that the leader has accepted",
        note="`wolfscale verify` shows whether accounts differ already.",
    )
    TIME_ZONES_DIFFER = warning(
        "the members' MariaDB servers are in different time zones: {zones}",
        "NOW(), generated columns and ALTER TABLE may give different times on each. As a superuser, "
        "SET GLOBAL time_zone to the leader's zone, and then run `wolfscale verify`",
        note="A [superuser](security.md#superusers) can give the zone by its offset or "
        "[its name](install.md#time-zones-by-name). Change a machine's own zone only after that "
        "statement.",
    )
    HARMFUL_OPTION = warning(
        "the option {option} is set on {nodes}: {effect}",
        "{remedy}",
        note="This option of MariaDB [acts differently in a cluster]"
        "(configuration.md#hardening-options-of-mariadb). `wolfscale validate` names the effect and "
        "remedy too.",
    )
    LIMITED_OPTION = HARMFUL_OPTION.with_severity(Severity.INFO)
    RELEASES_DIFFER = warning(
        "the members run different versions of WolfScale: {versions}",
        "upgrade the remaining nodes one at a time, and the leader last",
    )
    RELEASE_TOO_OLD = error(
        "members that run a WolfScale older than 0.7.0 are refused: {nodes}",
        "upgrade them to 0.7.0 first. Or stop all nodes, upgrade each to this release, and start them",
        note="Until then they have no vote and get no data. See [Upgrades](operations.md#upgrades).",
    )
    PROXIES_OLD = warning(
        "standalone proxies or commands of WolfScale 0.7.0 or older are connected from {hosts}",
        "upgrade them when all nodes are upgraded. Upgrade one that is older than 0.7.0 at once: it cannot "
        "run beside this release, and a node cannot tell it from 0.7.0",
    )
    SERVERS_DIFFER = warning(
        "the members run different versions of MariaDB: {versions}",
        "upgrade the remaining machines one at a time, and the leader last. See docs/operations.md",
    )
    FOLLOWER_OUTDATED = warning(
        "{node} runs MariaDB {version} and cannot apply what MariaDB {newer} wrote",
        "upgrade the packages of {node} and restart its node. Until then it stores the log and keeps its "
        "vote, but its MariaDB serves no reads",
        note="Its clients' reads run elsewhere until [the upgrade](operations.md#upgrade-mariadb).",
    )
    OLD_SERVER = info(
        "MariaDB {version} on {nodes} is too old for {features}",
        "upgrade it to {newer} or later{more}",
        note="Until [the upgrade](operations.md#upgrade-mariadb), WolfScale works without these features.",
    )
    UNTRIED_SERVER = info(
        "WolfScale was tested with MariaDB {series}, but not with the series of {versions}",
        "try your application and a failover on it, or use a tested series. See docs/operations.md",
        note="Nothing has failed, but [this series](operations.md#versions-of-mariadb) is untested.",
    )
