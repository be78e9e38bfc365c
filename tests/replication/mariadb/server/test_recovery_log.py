"""The lines with which every recovery ends are shown to nobody, while its real errors are."""

import pytest

from tests.support.single_server import fresh_node
from wolfscale.replication.mariadb import waits
from wolfscale.replication.mariadb.server.process import LogTail, last_line, without_planned_exit
from wolfscale.replication.mariadb.settings import Boot
from wolfscale.replication.recovery.boot import ROLLBACK

RESTART = "[Note] Please restart without --tc-heuristic-recover"
NO_TC_LOG, ABORTING = "[ERROR] Can't init tc log", "[ERROR] Aborting"
FAILED = "[ERROR] Heuristic crash recovery failed"


@pytest.mark.parametrize(
    ("lines", "shown"),
    [
        (["[Note] one", RESTART, "[Note] two", NO_TC_LOG, ABORTING], "[Note] two"),
        (["[Note] one", RESTART, NO_TC_LOG], "[Note] one"),
        ([FAILED, RESTART, NO_TC_LOG, ABORTING], FAILED),
        (["[Note] one", NO_TC_LOG], NO_TC_LOG),
        ([RESTART, NO_TC_LOG, ABORTING, "[ERROR] InnoDB: a page is corrupt", ABORTING], ABORTING),
    ],
)
def test_only_the_planned_exit_is_left_out(lines: list[str], shown: str) -> None:
    log = "".join(f"2026-01-05  3:47:09 0 {line}\n" for line in lines)
    assert last_line(without_planned_exit(log)) == shown


@pytest.mark.mariadb
async def test_slow_recovery_that_succeeds_shows_no_error(monkeypatch: pytest.MonkeyPatch) -> None:
    begun: list[waits.Wait] = []

    class KeptWait(waits.Wait):
        def __init__(self, *arguments) -> None:
            super().__init__(*arguments)
            begun.append(self)

    async with fresh_node() as node:
        monkeypatch.setattr(waits, "Wait", KeptWait)
        assert ABORTING in await node.server.start_once(Boot(), ROLLBACK, keep_log=False)
        # This is what the node shows and logs while a server that has said its last is slow to exit.
        await begun[-1].look()
        assert begun[-1].text.startswith("MariaDB recovers its data before it is started: [Note] ")
        assert "Please restart" not in begun[-1].text
        await node.database.start(Boot())
        assert "[ERROR]" not in LogTail(node.server.error_log, whole=True).read()
