"""A repair after a crash keeps an object that differs from the leader's, if the leader's may be wrong.

The object then gets a concern, so that the leader's comparison or an operator decides about it.
"""

from collections.abc import Collection, Sequence
from functools import partial

from wolfscale.common import logs
from wolfscale.mysql.changed_tables import TableName
from wolfscale.mysql.errors import ServerError
from wolfscale.mysql.mariadb_versions import series_of
from wolfscale.replication.comparison.comparison import TRANSIENT_ERRNOS, is_redefined
from wolfscale.replication.comparison.definitions import STATEMENT_TABLES, reached_by_cascades
from wolfscale.replication.comparison.reader import ReaderLost, on_each, rows_of
from wolfscale.replication.comparison.remote import RemoteReader
from wolfscale.replication.comparison.rows import Table
from wolfscale.replication.log.positions import CommittedSequence
from wolfscale.replication.mariadb.schema import SCHEMA
from wolfscale.replication.members.cluster import Peer
from wolfscale.replication.members.damage import DEFINITIONS, SELF_EVIDENT, causes_of, covers
from wolfscale.replication.members.steps import DatabaseState
from wolfscale.replication.recovery.scope import NOTHING, Scope, key_of
from wolfscale.replication.repair.context import RepairContext
from wolfscale.replication.repair.crash_doubt import spread
from wolfscale.replication.repair.doubt_keeper import DoubtKeeper

log = logs.logger("wolfscale.replication.repair")


class OwnCopies:
    """This object decides, for one repair after a crash, which objects stay as they are."""

    def __init__(self, context: RepairContext, doubt: DoubtKeeper, leader: Peer) -> None:
        self._context = context
        self._doubt = doubt
        self._leader = leader
        choices = context.concerns.last_resorts.unaccepted_since_own_data
        self._skipped = NOTHING
        for each in choices:
            names = None if each.skipped is None else set(each.skipped) - {DEFINITIONS}
            self._skipped |= Scope.of(names, definitions=DEFINITIONS in (each.skipped or ()))
        self._followed = min((each.since for each in choices), default=0)

    async def keeps(self, name: TableName, table: Table | None, parts: Sequence[str]) -> bool:
        """Return whether an object that differs stays as it is.

        Args:
            name: the object.
            table: the table, if only its rows differ.
            parts: conditions that cover those rows.
        """
        if name.schema == SCHEMA or (table is not None and table.engine == "MEMORY"):
            return False
        if await self._is_skipped(name, only_rows=table is not None):
            reason = "a forced recovery may have skipped a change of the leader's copy"
        elif table is None or table.locked or not (reason := await self._objection(table, parts)):
            return False
        log.warning(
            "the repair keeps this member's copy of a table, because the leader's copy may be wrong",
            table=str(name),
            reason=reason,
        )
        return True

    async def _is_skipped(self, name: TableName, *, only_rows: bool) -> bool:
        replicated_log, cascades = self._context.cluster.log, self._doubt.cascades
        until = CommittedSequence(replicated_log).value
        skipped = await spread(self._skipped, replicated_log, self._followed, until)
        self._skipped, self._followed = skipped, until
        if skipped.definitions and (not only_rows or name in STATEMENT_TABLES):
            return True
        if not name.name:  # a schema takes its tables along
            return any(key.startswith(key_of(name)) for key in skipped.tables)
        parents = {parent for parent, _ in cascades if skipped.covers(parent)}
        return skipped.covers(name) or name in reached_by_cascades(parents, cascades)

    async def _objection(self, table: Table, parts: Sequence[str]) -> str:
        """Return why some rows must not be taken from the leader, or an empty string if they may."""
        findings, objection = self._context.findings, ""
        if (verdict := findings.current.verdict_on(table.name)) and self._leader.name in verdict.sound:
            return ""
        if not self._doubt.explains_rows:
            objection = "the crash does not explain the rows, and no third member confirms the leader's"
        for third in filter(self._is_comparable, self._context.cluster.peers()):
            concerns = findings.concerns()
            causes = causes_of(concerns.get(third.name, ()), table.name)
            origins = {
                each.source for each in concerns.get(self._leader.name, ()) if covers(each, table.name)
            }
            agrees = None if causes & SELF_EVIDENT else await self._agrees(third, table, parts)
            # Two copies confirm nothing if one was taken from the other.
            if agrees and not causes and third.name not in origins:
                return ""
            if agrees is False:
                objection = f"the rows of {third.name} differ from the leader's too"
        if not objection:
            log.info(
                "the repair copies the leader's rows without a third member's confirmation",
                table=str(table.name),
            )
        return objection

    def _is_comparable(self, peer: Peer) -> bool:
        theirs, leaders = peer.notice, self._leader.notice
        return (
            theirs.state is DatabaseState.REPLICA
            and theirs.verification is not None
            and theirs.lineage == leaders.lineage
            and series_of(theirs.server_version) == series_of(leaders.server_version)
        )

    async def _agrees(self, peer: Peer, table: Table, parts: Collection[str]) -> bool | None:
        """Return whether a member has the same rows as the leader, or None if it cannot be read.

        That member has passed the repair's position, so the two are read at a new one.
        """
        cluster = self._context.cluster
        try:
            async with (
                RemoteReader.open(cluster, self._leader) as leader,
                RemoteReader.open(cluster, peer) as third,
            ):
                sequence = await third.freeze(await leader.freeze(await third.hold(), ()), ())
                for part in parts:
                    one, other = await on_each((leader, third), partial(rows_of, sql=table.checksums(part)))
                    if one != other:
                        newest = await leader.newest()
                        return (
                            None if await is_redefined(cluster.log, sequence, newest, [table.name]) else False
                        )
                return True
        except (ReaderLost, ServerError) as error:
            if isinstance(error, ServerError) and error.errno in TRANSIENT_ERRNOS:
                raise
            log.info(
                "the repair cannot read a third member's rows to confirm the leader's",
                member=peer.name,
                table=str(table.name),
            )
            return None
