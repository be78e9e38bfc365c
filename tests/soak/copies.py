"""Members, restores and the outside replica are compared with the leader in all that clients have made."""

from datetime import datetime

from tests.soak.workloads.scripted import ACCOUNT_PREFIX
from tests.support.contents import Contents, differences


def differences_from(leader: Contents, other: Contents) -> list[str]:
    """Return the labels in which a server differs from the leader."""
    return sorted(differences({"leader": _made_by_clients(leader), "other": _made_by_clients(other)}))


def _made_by_clients(found: Contents) -> Contents:
    """Leave out the nodes' schema, which changes by itself, and the accounts that a server is born with."""
    # MariaDB does not log each advance of a sequence, so only the values that it issues can be judged.
    sequences = {
        label.replace("definition", "checksum", 1)
        for label, value in found.items()
        if label.startswith("definition") and " SEQUENCE=1" in value
    }
    kept = {
        label: value
        for label, value in found.items()
        if "`wolfscale`." not in label and label not in sequences
    }
    for label, rows in kept.items():
        if label.startswith("mysql."):
            kept[label] = [row for row in rows if ACCOUNT_PREFIX in repr(row)]
        elif label == "schemas":
            kept[label] = [row for row in rows if "wolfscale" not in row]
        elif label == "triggers":  # a dump does not keep the time of their creation
            kept[label] = [[value for value in row if not isinstance(value, datetime)] for row in rows]
    return kept
