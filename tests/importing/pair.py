"""A source and a plain target, which the tests of one file share."""

from contextlib import contextmanager
from dataclasses import dataclass

from tests.support.importing import SOURCE_ARGUMENTS, PlainTarget, as_source, source_server
from tests.support.mariadb import ScratchMariaDB
from wolfscale.importing.source import Source


@dataclass
class Pair:
    old: ScratchMariaDB
    new: ScratchMariaDB
    source: Source
    target: PlainTarget

    def on_both(self, *statements):
        return [server.execute(*statements) for server in (self.old, self.new)]

    def logged(self):
        """What changes with each statement that changes the target."""
        return self.new.execute("SELECT @@gtid_binlog_pos")


@contextmanager
def running_pair():
    arguments = [*SOURCE_ARGUMENTS, "--server-id=2", "--event-scheduler=ON"]
    with source_server() as old, ScratchMariaDB(arguments=arguments, tcp=True) as new:
        yield Pair(old, new, as_source(old), PlainTarget(new))
