"""Three members in one process: real servers, lifecycle, capture, binlog server and clone; a log in memory.

What Raft and the links would do is done by the test's hand, so that a commit can be held at any stage and a
member killed at any moment, in a fraction of the time that a cluster of processes needs.
"""

import contextlib
import os
import shutil
import signal
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

import trio
import trio.testing

from tests.faults.fault_workload import connect_to
from tests.support.cluster.pace import Pace
from tests.support.contents import Contents, differences
from tests.support.hold import HeldDatabase, LogView, SharedLog
from tests.support.replication.groups import until_checkpointed
from tests.support.replication.servers import contents_of
from tests.support.side_tasks import FatalSideTasks
from tests.support.single_server import ACCOUNT as NODE_ACCOUNT
from tests.support.single_server import OPTIONS, copy_new_data, scratch
from tests.support.waiting import until
from wolfscale.common.tasks.changes import Changes
from wolfscale.demo.accounts import ACCOUNT, DATABASE, PASSWORD, account_statements, database_statement
from wolfscale.demo.servers import Row, query_server
from wolfscale.errors import InvariantError, WolfScaleError
from wolfscale.mysql.binlog.gtid import Gtid
from wolfscale.replication.binlog_server.binlog_server import BinlogServer
from wolfscale.replication.lifecycle.first_database import Application
from wolfscale.replication.lifecycle.lifecycle import Lifecycle
from wolfscale.replication.log.interface import ReplicatedLog
from wolfscale.replication.mariadb.server.managed import ManagedServer
from wolfscale.replication.mariadb.server.process import Account
from wolfscale.replication.members.cluster import Peer
from wolfscale.replication.members.damage import INCOMPLETE, UNEXPLAINED
from wolfscale.replication.members.notice import MemberNotice, Soundness
from wolfscale.replication.members.steps import DatabaseState
from wolfscale.replication.recovery.clone_donor import Donor
from wolfscale.replication.recovery.clone_frames import Request, decode
from wolfscale.replication.recovery.durable_ddl_marker import DurableDdlMarker
from wolfscale.replication.recovery.node_record import RecordStore

LIMIT_SECONDS = 180.0
POLL_SECONDS = 0.005
PROBE_SECONDS = 30.0
"""Long: a primary that a test holds back makes no progress."""
LEARN_SECONDS = 0.02
BINLOG_SERVER_LOGIN = Account(user="feeder", password="s3cret")
SERVING = frozenset({DatabaseState.REPLICA, DatabaseState.PRIMARY})
SEQUENCE_MARKS = "checksum of `wolfscale`.`sequence_value`"
"""The leader's node writes this table some time after its clients have used a sequence."""

Hook = Callable[["Member"], Awaitable[None]]


class Member:
    """One member; also the cluster as its lifecycle sees it. Lives from `start` to `crash`, again and again.

    Attributes:
        number: from 1; also its id.
        directory: its data directory.
        clone_reasons: why its data had to be repaired or cloned, over all its lives.
    """

    def __init__(self, rig: Rig, number: int, directory: Path) -> None:
        self.rig = rig
        self.number = number
        self.directory = directory
        self.clone_reasons: list[str] = []
        self.notice = MemberNotice()
        self.alive = False
        self.two_phase_alter = True
        self._scope = trio.CancelScope()
        self._ended = trio.Event()
        self.hook()
        self._make_parts()

    def hook(self, *, after_mark: Hook | None = None, before_checkpoint: Hook | None = None) -> None:
        """Replace the hooks for non-transactional groups that the log commits from now on.

        Earlier groups call no hook, because a replica may have applied one before its binlog server gets to
        the hook.

        Args:
            after_mark: awaited when such a group was marked and is about to be sent.
            before_checkpoint: awaited when it was sent, before anything waits for it to be applied.
        """
        self._after_mark, self._before_checkpoint = after_mark, before_checkpoint
        self._hooked_after = self.rig.log.commit_index

    def _make_parts(self) -> None:
        """Forget everything that is only in memory."""
        self.view = LogView(self.rig.log, self.number)
        server = ManagedServer(self.directory, account=NODE_ACCOUNT, options=OPTIONS)
        self.database = HeldDatabase(server, self.rig.log, self.number, two_phase_alter=self.two_phase_alter)
        self.records = RecordStore.open(self.directory / "record")
        self.ddl_marker = DurableDdlMarker(self.records)
        self.announce_limit, self.announcements = None, Changes()
        self.hurries = Changes()
        self.binlog_server = BinlogServer(
            self.view,
            user=BINLOG_SERVER_LOGIN.user,
            password=BINLOG_SERVER_LOGIN.password,
            before_non_transactional=self._before_non_transactional,
            after_non_transactional=self._after_non_transactional,
        )
        self.lifecycle = Lifecycle(
            cluster=self,
            database=self.database,
            records=self.records,
            binlog_server=self.binlog_server,
            binlog_server_login=BINLOG_SERVER_LOGIN,
            ddl_marker=self.ddl_marker,
            application=Application(),
            probe_seconds=PROBE_SECONDS,
            side_tasks=FatalSideTasks(),
            bootstraps=lambda: False,
        )

    async def _before_non_transactional(self, gtid: Gtid, index: int) -> None:
        await self.lifecycle.binlog_server_barriers.before_non_transactional(gtid, index)
        if self._after_mark is not None and index > self._hooked_after:
            await self._after_mark(self)

    async def _after_non_transactional(self, gtid: Gtid, index: int) -> None:
        if self._before_checkpoint is not None and index > self._hooked_after:
            await self._before_checkpoint(self)
        await self.lifecycle.binlog_server_barriers.after_non_transactional(gtid, index)

    # Its life

    def start(self) -> None:
        """Begin a new life."""
        assert not self.alive
        self._make_parts()
        self.alive = True
        self.notice = MemberNotice()
        self._scope, self._ended = trio.CancelScope(), trio.Event()
        self.rig.nursery.start_soon(self._live, self._scope, self._ended)

    async def _live(self, scope: trio.CancelScope, ended: trio.Event) -> None:
        try:
            with scope:
                async with trio.open_nursery() as nursery:
                    await nursery.start(self.binlog_server.run)
                    nursery.start_soon(self._learn)
                    await self.lifecycle.run()
        except* InvariantError:
            raise
        except* WolfScaleError, OSError:
            # What a dying server still causes; a lifecycle never ends by itself.
            if not scope.cancel_called:
                raise
        finally:
            ended.set()

    async def _learn(self) -> None:
        await trio.sleep(LEARN_SECONDS)
        await self.rig.log.changes.wait_until(lambda: self.rig.log.leader is not None)
        self.view.learn()

    def kill_server(self) -> None:
        """`kill -9` of the server alone."""
        if self.database.process_id:
            os.kill(self.database.process_id, signal.SIGKILL)

    def kill(self) -> None:
        """`kill -9` of node and server; `wait_dead` follows."""
        self.kill_server()
        self.cancel()

    def cancel(self) -> None:
        """End the node alone; `wait_dead` follows."""
        self.alive = False
        self._scope.cancel()

    async def stop(self) -> None:
        """Stop node and server in good order, so that a replica's next start has nothing to repair."""
        self.cancel()
        await self._ended.wait()
        await self.lifecycle.stop()

    async def wait_dead(self) -> None:
        """Wait until nothing of it runs."""
        with trio.CancelScope(shield=True):
            if self._scope.cancel_called:
                await self._ended.wait()
            await self.database.kill()

    # The cluster as the lifecycle sees it

    @property
    def changes(self) -> Changes:
        return self.rig.log.changes

    @property
    def log(self) -> ReplicatedLog:
        return self.view

    @property
    def name(self) -> str:
        return f"node-{self.number}"

    @property
    def is_leader(self) -> bool:
        return self.rig.log.leader == self.number

    @property
    def is_voter(self) -> bool:
        return True

    @property
    def term(self) -> int:
        return self.rig.log.term

    @property
    def term_start_committed(self) -> bool:
        return self.is_leader and self.view.commit_index > 0

    @property
    def votes_elsewhere(self) -> int:
        return len(self.rig.members) - 1

    @property
    def is_transferring(self) -> bool:
        return False

    @property
    def own(self) -> Peer:
        return Peer(id=str(self.number), name=self.name, address="", votes=True, notice=self.notice)

    def campaign_late(self, late: bool) -> None:
        """The test elects."""

    def announce_commits(self, limit):
        self.announce_limit = limit
        self.announcements.notify()

    def peers(self) -> Sequence[Peer]:
        return [other.own for other in self.rig.alive if other is not self]

    def transfer_leadership(self, to: str | None, reason: str) -> None:
        able = [other.number for other in self.rig.alive if other is not self]
        if self.is_leader and able and self.rig.started:
            self.rig.log.elect(int(to) if to is not None else able[0])

    def publish(self, notice: MemberNotice) -> None:
        if self.alive:
            if notice.state is DatabaseState.CLONE_NEEDED and notice.reason not in self.clone_reasons:
                self.clone_reasons.append(notice.reason)
            self.clone_reasons += [
                f"{each.cause} in {each.table}"
                for each in set(notice.concerns) - set(self.notice.concerns)
                if each.cause in INCOMPLETE | UNEXPLAINED
            ]
            self.notice = notice
            self.changes.notify()

    async def open_clone(self, donor: Peer, request: bytes) -> trio.abc.Stream:
        source = self.rig.members[int(donor.id)]
        theirs, ours = trio.testing.memory_stream_pair()
        self.rig.nursery.start_soon(_give_clone, source, theirs, decode(request, Request))
        return ours

    @property
    def members_elsewhere(self) -> int:
        return len(self.rig.members) - 1

    def names_with_data(self) -> Sequence[str]:
        return [member.name for member in self.rig.members.values()]

    async def open_comparison(self, peer: Peer, header: bytes) -> trio.abc.Stream:
        theirs, ours = trio.testing.memory_stream_pair()
        self.rig.nursery.start_soon(self.rig.members[int(peer.id)].lifecycle.serve_reader, theirs, header)
        return ours

    async def has_whole_log(self) -> bool:
        await self.rig.log.changes.wait_until(lambda: self.rig.log.leader is not None)
        self.view.learn()
        return True

    @property
    def wants_vote(self) -> bool:
        return True

    async def report_ready(self) -> None:
        await trio.lowlevel.checkpoint()

    # What tests ask of it

    def client(self, user: str = ACCOUNT) -> Any:
        """A client's connection to the server; blocks."""
        return connect_to(
            self.database.socket_path,
            user,
            PASSWORD if user == ACCOUNT else NODE_ACCOUNT.password,
            DATABASE if user == ACCOUNT else None,
        )


async def _give_clone(donor: Member, stream: trio.abc.Stream, request: Request) -> None:
    with contextlib.suppress(WolfScaleError, OSError, trio.BrokenResourceError):
        await Donor(
            donor.database, donor.records.path, primary_term=lambda: donor.lifecycle.primary_term
        ).serve(stream, request)


class Rig:
    """The members and their log.

    Attributes:
        log: shared by all.
        members: by number.
        pace: that of a `Workload`.
        nursery: where members live.
        started: before that the first member keeps the leadership, even if another one is up sooner.
    """

    def __init__(self, directory: Path, numbers: Sequence[int], nursery: trio.Nursery) -> None:
        self.nursery = nursery
        self.started = False
        self.log = SharedLog()
        self.numbers = tuple(numbers)
        self.pace = Pace()
        self.members = {number: Member(self, number, directory / str(number)) for number in numbers}

    @property
    def alive(self) -> list[Member]:
        """The members that live."""
        return [member for member in self.members.values() if member.alive]

    @property
    def leader(self) -> Member:
        """The member that leads."""
        assert self.log.leader is not None
        return self.members[self.log.leader]

    async def until(self, condition: Callable[[], Any]) -> Any:
        """Wait for a condition on the members, which may last only briefly; a failure tells what they do."""
        return await until(condition, self.describe, seconds=LIMIT_SECONDS, every=POLL_SECONDS)

    async def writable(self) -> Member:
        """Wait for a member that takes writes."""
        await self.until(lambda: any(member.lifecycle.writable for member in self.alive))
        return self.leader

    async def level(self) -> None:
        """Wait until all members serve, one takes writes, and all have applied everything."""
        await self.until(self._is_level)

    async def settled(self, *members: Member, sequence: int | None = None) -> None:
        """Wait until these members, or all, have applied and checkpointed a group; by default the newest."""
        records = [member.records for member in members or self.members.values()]
        await until_checkpointed(
            self.leader.log, records, sequence, what=self.describe, seconds=LIMIT_SECONDS
        )

    async def sound(self) -> None:
        """Wait until all members are level, and nothing is known against the data of any."""
        await self.until(
            lambda: self._is_level() and all(one.notice.soundness is Soundness.SOUND for one in self.alive)
        )

    def _is_level(self) -> bool:
        newest = self.log.newest_sequence()
        return (
            len(self.alive) == len(self.members)
            and any(member.lifecycle.writable for member in self.alive)
            and all(
                member.lifecycle.state in SERVING and member.lifecycle.applied_sequence == newest
                for member in self.alive
            )
        )

    def describe(self) -> str:
        """What all members do."""
        return f"log at {self.log.newest_sequence()}, leader {self.log.leader}: " + "; ".join(
            f"{m.name} {'' if m.alive else 'dead '}{m.lifecycle.state.value} {m.lifecycle.applied_sequence} "
            f"{m.lifecycle.notice().reason}"
            for m in self.members.values()
        )

    async def set_time_zone(self, zone: str) -> None:
        """Change the global time zone of all members between two transactions."""
        await self.level()
        await self.on_leader(f"SET GLOBAL time_zone = '{zone}'")
        await self.leader.lifecycle.settings.record(["time_zone"], [], "ann")
        await self.level()
        for member in self.alive:
            await member.lifecycle.settings.apply()

    async def on_leader(self, *statements: str) -> None:
        """Run statements as the node's account on the member that takes writes."""
        member = await self.writable()
        connection = await member.database.connect()
        async with connection:
            for statement in statements:
                await connection.query(statement)

    async def run_on(self, number: int, statements: Sequence[str]) -> list[tuple[Row, ...]]:
        """Run statements as the node's account on a member's server, and return their rows."""
        access = self.members[number].database.socket_path, NODE_ACCOUNT.user, NODE_ACCOUNT.password
        return await query_server(access, statements)

    async def differences(self) -> list[str]:
        """Compare everything that the servers hold, and see that all can be read; they must be level."""
        while True:
            newest = self.log.newest_sequence()
            found = {m.name: await contents_of(m.database) for m in self.members.values()}
            if self.log.newest_sequence() == newest:
                break
            # The primary has committed a marker row between the servers' responses.
            await self.level()
        return described_differences(found)


def described_differences(found: dict[str, Contents]) -> list[str]:
    """Return a line for each difference between servers, with what each of them holds."""
    return [
        f"{label}: " + ", ".join(f"{name} {held.get(label, 'nothing')}" for name, held in found.items())
        for label in sorted(differences(found) - {SEQUENCE_MARKS})
    ]


@asynccontextmanager
async def running_rig(members: int = 3) -> AsyncIterator[Rig]:
    """Members on identical data, the first one leading and writable, account and schema made."""
    directory = scratch("wsf-")
    rig: Rig | None = None
    try:
        for number in range(1, members + 1):
            await copy_new_data(directory / str(number))
        async with trio.open_nursery() as nursery:
            rig = Rig(directory, range(1, members + 1), nursery)
            for member in rig.members.values():
                member.start()
            rig.log.elect(1)
            await rig.on_leader(*account_statements(), database_statement())
            await rig.level()
            rig.started = True
            yield rig
            nursery.cancel_scope.cancel()
    finally:
        with trio.CancelScope(shield=True):
            if rig is not None:
                for member in rig.members.values():
                    await member.database.kill()
        shutil.rmtree(directory, ignore_errors=True)
