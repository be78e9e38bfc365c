"""These checks examine the members' certificates, and a change of the cluster's secret."""

from collections.abc import Iterator

from wolfscale.api.dashboard_models import Finding
from wolfscale.api.findings.seen import Seen
from wolfscale.api.findings.texts.machines import Machines
from wolfscale.api.findings.wording import duration, names
from wolfscale.common.reports.wording import shown_time

CERTIFICATE_SECONDS = 30 * 86400.0
"""A certificate is due this long before it expires, unless its member reports another time."""


def expiring_certificates(seen: Seen) -> Iterator[Finding]:
    """Report each certificate that expires soon or has expired."""
    for member in seen.alive:
        ends, file = member.host.certificate_ends, member.host.certificate_file
        due = member.host.certificate_due or ends - CERTIFICATE_SECONDS
        if not ends or not seen.now or seen.now < due:
            continue
        which = f"{file}, {shown_time(ends)}" if file else shown_time(ends)
        if seen.now >= ends:
            yield Machines.CERTIFICATE_EXPIRED.finding(node=member.name, file_and_date=which)
        else:
            left = duration(ends - seen.now)
            yield Machines.CERTIFICATE_EXPIRES.finding(node=member.name, time=left, file_and_date=which)


def refused_certificates(seen: Seen) -> Iterator[Finding]:
    """Report each member that goes on with its former certificate, since the new files are unusable."""
    for member in seen.alive:
        for certificate in member.host.certificates:
            if certificate.refusal:
                yield Machines.CERTIFICATE_REFUSED.finding(node=member.name, reason=certificate.refusal)


def changing_secret(seen: Seen) -> Iterator[Finding]:
    """Report who still needs the previous secret, or that it can be removed."""
    holders = [member for member in seen.alive if member.host.previous_secret_fingerprint]
    if not holders:
        return
    new = holders[0].host.secret_fingerprint
    users = [
        *(member.name for member in seen.alive if member.host.secret_fingerprint != new),
        *(f"{member.name} (down)" for member in seen.status.members if not member.alive),
        *sorted({user for member in holders for user in member.host.previous_secret_users}),
        *(["the import"] if seen.status.importing is not None else []),
    ]
    if users:
        yield Machines.SECRET_NEEDED.finding(users=names(users))
    elif seen.cluster.writable:
        # Only a leader that takes writes knows whether there is an import.
        yield Machines.SECRET_CAN_GO.finding(nodes=names([member.name for member in holders]))
