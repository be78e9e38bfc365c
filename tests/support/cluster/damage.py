"""These helpers damage one member of a cluster, and wait for what the cluster makes of it."""

import json
from contextlib import suppress

import pymysql
import trio

from tests.support.cluster.commands import config_of, run, wolfscale
from tests.support.waiting import TIMEOUT, until
from wolfscale.api.verification import VerifyRequest
from wolfscale.api.verify_client import VerifyClient
from wolfscale.demo.conditions import level

PAGE_BYTES = 16384
_INDEX_PAGE = b"\x45\xbf"
_RETRY_SECONDS = 0.2


async def damage(cluster, number, *statements):
    """Run statements in the schema demo of one server only, once it has applied the log."""
    await cluster.wait_level(*filter(cluster.is_running, cluster.numbers))
    await cluster.run_on(number, ["SET sql_log_bin = 0", *statements], "demo")


async def corrupt(cluster, number, table, choose=max):
    """Overwrite some bytes of an index page, while the member is stopped."""
    await cluster.wait_level()
    await cluster.terminate(number)
    path = cluster.node(number).data_dir / "mysql" / "demo" / f"{table}.ibd"
    data = bytearray(path.read_bytes())
    start = choose([at for at in range(0, len(data), PAGE_BYTES) if data[at + 24 : at + 26] == _INDEX_PAGE])
    data[start + 5000 : start + 5008] = b"\xa5" * 8
    path.write_bytes(data)
    cluster.launch(number)
    await cluster.wait_level()


async def acknowledged(cluster, number, statement):
    """Repeat an idempotent statement through a node until it succeeds, and return its rows."""
    deadline = trio.current_time() + TIMEOUT
    while trio.current_time() < deadline:
        with suppress(pymysql.MySQLError):
            return (await run(cluster, number, [statement]))[0]
        await trio.sleep(_RETRY_SECONDS)
    return (await run(cluster, number, [statement]))[0]


async def compare(cluster, table=""):
    client = VerifyClient(cluster.node(await cluster.wait_writable()).endpoint)
    return await client.compare(VerifyRequest(database="demo", table=table, percent=100))


async def verify(cluster, *arguments):
    """Run `wolfscale verify` at full speed, and return its exit code, its report and its messages."""
    code, output, words = await wolfscale(
        "verify", "--json", "--percent", "100", *arguments, *config_of(cluster, 2)
    )
    return code, json.loads(output or "{}"), words


async def wait_graded(cluster, grades):
    """Wait until each of these members reports the given grade of its data."""
    await cluster.wait_for(
        lambda found: all(found[n] and found[n].database.data == grade for n, grade in grades.items()),
        f"the data to be {grades}",
    )


async def wait_sound(cluster):
    """Wait until all members are level, and nothing is known against any."""

    def are_sound(found):
        return level(*cluster.numbers)(found) and all(
            status.database.data == "sound" and not status.verification.differing for status in found.values()
        )

    await cluster.wait_for(are_sound, "all data to be sound")


async def wait_result(cluster, number, sql, wanted):
    """Wait until a member's own server gives a result."""
    found = None

    async def is_wanted():
        nonlocal found
        with suppress(pymysql.MySQLError, OSError):
            found = await cluster.query(number, sql, "demo")
        return found == wanted

    await until(
        is_wanted,
        lambda: f"node-{number}: {sql}: {sorted(set(found or ()) ^ set(wanted), key=repr)[:6]}",
        seconds=2 * TIMEOUT,
        every=_RETRY_SECONDS,
    )


def saved_rows(cluster, number):
    files = (cluster.node(number).data_dir / "replaced-rows").glob("*.sql")
    return "".join(path.read_text(errors="replace") for path in files)
