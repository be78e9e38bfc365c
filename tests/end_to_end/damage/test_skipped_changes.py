"""What a last resort has skipped is an error on every member, until an operator accepts it."""

import json

import pytest

from tests.support.cluster.commands import config_of, wolfscale
from tests.support.cluster.damage import acknowledged, damage, verify, wait_result, wait_sound
from tests.support.waiting import until
from wolfscale.api.client import fetch_diagnosis
from wolfscale.replication.recovery.node_record import RECORD_FILE, RecordStore
from wolfscale.replication.repair.last_resort_store import LAST_RESORTS_FILE

pytestmark = pytest.mark.cluster

SETTINGS = {"cluster": {"verify_percent": 0}}
ERROR = "a forced recovery on node-1 may have skipped changes of demo.t, from sequence 7 on"
COUNT = "SELECT COUNT(*) FROM t"


async def interrupt_last_resort(cluster):
    """Stop all members, and leave node-1 as if it had died in a last resort that skipped a change."""
    for number in cluster.numbers:
        cluster.kill(number)
    for number in cluster.numbers:
        records = RecordStore.open(cluster.node(number).data_dir / RECORD_FILE)
        await records.update(taken=True, differs="" if number == 1 else "worse than node-1")
    attempt = {"id": "a", "member": "node-1", "term": 1, "skipped": [["demo", "t"]], "skipped_at": 7}
    (cluster.node(1).data_dir / LAST_RESORTS_FILE).write_text(json.dumps({"attempt": attempt}))


async def wait_error(cluster, *, shown):
    async def is_so():
        found = [await fetch_diagnosis(cluster.node(number).endpoint) for number in cluster.numbers]
        return all(any(each.what == ERROR for each in one.findings) == shown for one in found)

    await until(is_so, f"the error to be shown: {shown}")


async def test_copies_are_kept_until_an_operator_chooses_one_and_the_error_until_it_is_accepted(cluster):
    await cluster.on_writable(["CREATE TABLE demo.t (PRIMARY KEY (id)) SELECT seq id FROM demo.seq_1_to_9"])
    for number in (1, 2):
        await damage(cluster, number, "DELETE FROM t WHERE id > 6")
    for number in cluster.numbers:
        await cluster.run_on(number, ["FLUSH LOCAL ENGINE LOGS"])
    await interrupt_last_resort(cluster)
    for number in cluster.numbers:
        cluster.launch(number)
    await cluster.wait_level()
    await wait_error(cluster, shown=True)
    await acknowledged(cluster, 3, "REPLACE INTO t VALUES (10)")
    code, _, words = await verify(cluster, "demo.t", "--repair")
    assert (code, "--from" in words) == (1, True)
    assert await cluster.wait_writable() == 1
    await wait_result(cluster, 3, COUNT, ((10,),))

    code, _, words = await verify(cluster, "demo.t", "--repair", "--from", "node-3")
    assert code == 0, words
    await wait_sound(cluster)
    await wait_result(cluster, 1, COUNT, ((10,),))
    await wait_error(cluster, shown=True)
    assert not any("cannot be repaired" in cluster.node(n).log_path.read_text() for n in cluster.numbers)

    code, output, _ = await wolfscale("accept-skipped", *config_of(cluster, 2))
    assert (code, output.decode()) == (0, f"accepted: {ERROR}\n")
    await wait_error(cluster, shown=False)
