"""A node replaces a proxy worker that hangs, and the cluster goes on without what that worker held."""

import signal
from concurrent.futures import ThreadPoolExecutor

import pymysql
import pytest

from tests.support.cluster.proxy import rows
from tests.support.process_list import AS_SENT
from tests.support.waiting import until_blocking
from wolfscale.demo import Part
from wolfscale.demo.processes import send_signal

pytestmark = pytest.mark.cluster

SETTINGS = {"proxy": {"workers": 1}}


@pytest.mark.usefixtures("nobody_in_doubt")
async def test_leaders_worker_that_hangs_is_replaced_and_no_write_runs_twice(cluster):
    leader = await cluster.wait_writable()
    first, second = cluster.followers(leader)
    connect = cluster.clients.connect
    with (
        connect(leader) as holder,
        connect(first) as writer,
        connect(second) as idle,
        ThreadPoolExecutor() as threads,
    ):
        rows(idle, "CREATE TABLE hung (id INT PRIMARY KEY, n INT) SELECT seq id, 0 n FROM seq_1_to_2")
        rows(holder, "BEGIN")
        rows(holder, "UPDATE hung SET n = 100")
        write = threads.submit(rows, writer, "UPDATE hung SET n = n + 1 WHERE id = 1")
        running = f"SELECT 1 FROM information_schema.processlist WHERE {AS_SENT} LIKE 'UPDATE hung%'"
        until_blocking(lambda: rows(idle, running), "the write waits for the lock")

        send_signal(cluster.process_ids(leader, Part.NODE)[1:], signal.SIGSTOP)
        with pytest.raises(pymysql.OperationalError, match="2013"):
            rows(holder, "DO 1")
        with pytest.raises(pymysql.OperationalError, match="1180"):
            write.result()
        rows(idle, "UPDATE hung SET n = n + 1 WHERE id = 2")
    for number in cluster.numbers:
        with connect(number) as reader:
            assert rows(reader, "SELECT n FROM hung ORDER BY id") in ([(0,), (1,)], [(1,), (1,)])
    assert "most recent call first" in cluster.node(leader).log_path.read_text()
