"""The uploader's process reports what keeps it from working, and goes on when that is mended."""

from contextlib import aclosing

from wolfscale.backup.node.options import UploaderOptions
from wolfscale.backup.uploader.orders import Orders, Schedule
from wolfscale.cluster.child_process import child_process, lines_of, send_line
from wolfscale.host.child_messages import decoded
from wolfscale.replication.members.backups import UploaderReport

SCHEDULE = Schedule(every=60, offset=0, keep=60, archive_every=60)
ORDERS = Orders(
    at=0, schedule=SCHEDULE, history=(), members=(), addresses=(), applied_sequence=0, lineage=0, source=None
)


async def test_uploader_that_cannot_make_its_spool_says_so_and_tries_again(tmp_path, capfd):
    spool = tmp_path / "absent" / "spool"
    options = UploaderOptions(
        name="node-1",
        secret=bytes(32),
        certificates=None,
        target=str(tmp_path / "store"),
        rclone_config=None,
        spool=spool,
    )
    async with (
        child_process("wolfscale.app.backups.process") as (_, to_child, from_child),
        aclosing(lines_of(from_child)) as lines,
    ):
        await send_line(to_child, options)
        await send_line(to_child, ORDERS)
        assert str(spool) in decoded(await anext(lines), UploaderReport).problem
        spool.parent.mkdir()
        for _ in range(2):  # the first orders of an uploader get no report
            await send_line(to_child, ORDERS)
        await anext(lines)
        assert spool.is_dir()
    assert "Traceback" not in capfd.readouterr().err
