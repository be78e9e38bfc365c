"""A process goes on whatever its output does, and accounts for each line."""

import json
import subprocess
import sys

import pytest

from tests.support.waiting import TIMEOUT
from wolfscale.common import logs

LINES = 2000
SCRIPT = f"""
import os
from wolfscale.common.logs import output as log_output
from wolfscale.common import logs
log_output.FLUSH_SECONDS = {TIMEOUT}
logs.configure(format=logs.LogFormat.JSON)
%s
for number in range({LINES}):
    logs.logger("a").info("x" * 1000, number=number)
print("logged", flush=True)
%s
"""


def start(before="", after=""):
    command = [sys.executable, "-c", SCRIPT % (before, after)]
    return subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True)


def events_read_late(before="", after=""):
    with start(before, after) as process:
        assert process.stdout.readline() == "logged\n"
        return [json.loads(line[line.index("{") :]) for line in process.stderr if "{" in line]


@pytest.mark.parametrize(("before", "after"), [("", ""), ("", "1 / 0"), ("os.set_blocking(2, False)", "")])
def test_lines_behind_a_full_pipe_are_written_before_an_exit_or_a_crash(before, after):
    assert [event["number"] for event in events_read_late(before, after)] == list(range(LINES))


def test_lines_beyond_the_limit_are_counted_where_they_are_missing():
    events, expected = events_read_late("log_output.MAX_QUEUED_BYTES = 100_000"), 0
    for event in events:
        assert event.get("number", expected) == expected
        expected += event.get("lines", 1)
    assert (expected, events[-1]["event"]) == (LINES, logs.DROPPED)


def test_lines_that_a_full_disk_refuses_are_counted():
    events = events_read_late(
        "pipe = os.dup(2); os.dup2(os.open('/dev/full', os.O_WRONLY), 2)",
        "logs.flush(); os.dup2(pipe, 2); logs.logger('a').info('again')",
    )
    assert [(each["event"], each.get("lines")) for each in events] == [(logs.DROPPED, LINES), ("again", None)]


def test_process_whose_output_hangs_still_ends():
    with start("log_output.FLUSH_SECONDS = 0.1") as process:
        assert process.wait(TIMEOUT) == 0
