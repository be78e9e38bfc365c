"""These helpers damage, compare and repair the members of a rig."""

from contextlib import AsyncExitStack

from wolfscale.mysql.changed_tables import TableName
from wolfscale.replication.comparison.comparison import Comparison, Member
from wolfscale.replication.comparison.indexes import IndexChoice
from wolfscale.replication.comparison.reader import LocalReader
from wolfscale.replication.comparison.remote import RemoteReader
from wolfscale.replication.comparison.report import Report


async def unlogged(member, *statements):
    """Run statements in the schema demo of one server only, and return the rows of the last."""
    async with await member.database.connect() as connection:
        for statement in ("SET sql_log_bin = 0", "USE demo", *statements):
            result = await connection.query(statement)
    return result.rows


async def _settled(rig):
    await rig.until(lambda: all(one.notice.writable == one.is_leader for one in rig.alive))
    await rig.level()
    return rig.leader


async def compared(rig, schema="demo"):
    """Return the report of a comparison of a schema, on which no member acts."""
    leader, report = await _settled(rig), Report()
    async with AsyncExitStack() as stack:
        readers = {leader.name: LocalReader.open(leader.database, leader.log, leader.binlog_server)}
        readers |= {peer.name: RemoteReader.open(leader, peer) for peer in leader.peers()}
        members = [
            Member(name=name, version=leader.database.version, reader=await stack.enter_async_context(reader))
            for name, reader in readers.items()
        ]
        comparison = Comparison(members, leader.log, report, node_user=leader.database.account.user, share=1)
        for name in await comparison.objects(TableName(schema, "")):
            await comparison.compare(name, programs_of=schema, indexes=IndexChoice())
    return report


async def repair(rig, member, *tables):
    """Have a follower repair objects of the schema demo, and return the outcome."""
    leader, step = await _settled(rig), member.lifecycle.repair
    await step.request([TableName("demo", table) for table in tables], leader.name)
    await rig.until(lambda: not step.outcome.running)
    await rig.level()
    return step.outcome
