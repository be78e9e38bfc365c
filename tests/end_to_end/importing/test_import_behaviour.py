"""After imports from a generated source, applications get the source's results, unless the check warns.

The test acts as an operator who does what the notes say, and knows nothing else about the source.
"""

import json
import re
import subprocess

import pytest
import trio
from pymysql.constants import CLIENT

from tests.support import importing
from tests.support.cluster.commands import config_of, wolfscale
from tests.support.cluster.moving import run_import
from tests.support.cluster.under_test import ClusterUnderTest
from tests.support.odd_sources.applications import Application
from tests.support.odd_sources.probes import PASSWORD, SUPERUSER, Probe
from tests.support.odd_sources.settings import ODDITIES, ZONES
from tests.support.seeds import chance_from
from tests.support.waiting import until

pytestmark = pytest.mark.cluster

OWN_CLUSTER = True
PLAIN_SESSION = "SET sql_mode = '', sql_safe_updates = 0, completion_type = 0"


class Move:
    """A move takes a source's applications into a cluster of its own, since remedies change the cluster."""

    def __init__(self, directory):
        self.source = importing.source_server("--event-scheduler=ON")
        self._options = []
        self.cluster = ClusterUnderTest(nodes=2, settings={"database": {"options": self._options}})
        self.notes = {}
        self._directory = directory

    def start_source(self, settings, machine_zone, time_zone):
        with pytest.MonkeyPatch.context() as patch:
            patch.setenv("TZ", machine_zone)
            self.source.start(
                *(f"--{each.name}={value}" for each, value in settings.items() if each.is_option)
            )
        importing.as_source(self.source)
        session = self.source.pymysql(database="mysql", client_flag=CLIENT.MULTI_STATEMENTS)
        with session, session.cursor() as cursor:
            if "/" in time_zone:
                command = ["mariadb-tzinfo-to-sql", f"/usr/share/zoneinfo/{time_zone}", time_zone]
                cursor.execute(subprocess.check_output(command))
            cursor.execute("SET GLOBAL time_zone = %s", (time_zone,))
            for each, value in settings.items():
                if not each.is_option:
                    cursor.execute(f"SET GLOBAL {each.name} = %s", (value,))

    async def start_cluster(self):
        await self.cluster.start()
        await self._command("account", "create", SUPERUSER, "--superuser", *self._password(PASSWORD))

    def _password(self, password):
        (file := self._directory / "password").write_text(password)
        return "--password-file", str(file)

    async def _command(self, *arguments):
        code, output, errors = await wolfscale(*arguments, *config_of(self.cluster, 1))
        print(said := output.decode() + errors)
        assert code == 0, said
        return said

    def _arguments(self, application):
        address = f"{importing.USER}@127.0.0.1:{self.source.port}"
        return address, application.database, *self._password(importing.PASSWORD)

    def _as_superuser(self, statement):
        outcome = Probe(SUPERUSER, None, (statement,)).outcome(self.cluster.node(1).mysql_port)
        assert not any(isinstance(each, int) for each in outcome), (statement, outcome)

    async def take_advice(self, application, declined):
        """Apply the check's remedies for all settings but the declined ones."""
        _, said = await run_import(self.cluster, 1, "check", *self._arguments(application))
        print(said)
        for problem, remedy in re.findall(r"(?m)^(?:note|in the way): (.*)\n  (.*)", said):
            if problem.split()[0] in declined:
                continue
            if remedy == "run `wolfscale time-zones`":
                await self._command("time-zones")
            for statement in re.findall(r"SET GLOBAL \w+ = (?:'[^']*'|[\w.]*\w)", remedy):
                self._as_superuser(statement)
            for options in re.findall(r"add (.*) to \[database\] options", remedy):
                self._options += json.loads(f"[{options}]")
        if self._options:
            self.cluster.plan.write()
            for number in reversed(self.cluster.numbers):
                await self.cluster.terminate(number)
                self.cluster.launch(number)
                await self.cluster.wait_serving()

    async def move_in(self, application):
        self.notes[application.database] = await self._command(
            "import", "start", *self._arguments(application)
        )
        self.source.execute(PLAIN_SESSION, *application.meanwhile())

        async def is_compared():
            status = (await self.cluster.status_of(1)).importing
            assert not (status and (status.stopped or status.differing)), status
            return status and status.compared_seconds_ago is not None

        await until(is_compared, every=0.1)
        self.source.execute(*(statement for _, statement, _ in application.fence()))
        said = await self._command("import", "finish")
        for name, _, undoing in application.fence():
            self.source.execute(undoing)
            if name in said:
                self._as_superuser(undoing)

    async def outcomes(self, probes, chance):
        """Run each probe on the source and through any node, and return it with both outcomes."""
        cluster, outcomes = self.cluster, []
        leader = await cluster.wait_writable()
        [follower] = set(cluster.numbers) - {leader}
        with await cluster.admin(leader) as leading, await cluster.admin(follower) as following:

            async def is_level():
                return value(leading, "@@gtid_binlog_pos") == value(following, "@@gtid_slave_pos")

            for probe in probes:
                await until(is_level, every=0.01)
                port = cluster.node(chance.choice([leader, follower])).mysql_port
                outcomes.append((probe, probe.outcome(self.source.port), probe.outcome(port)))
        return outcomes


def value(session, expression):
    with session.cursor() as cursor:
        cursor.execute(f"SELECT {expression}")
        return cursor.fetchone()[0]


def first_difference(theirs, ours):
    if isinstance(theirs, list | tuple) and isinstance(ours, list | tuple) and len(theirs) == len(ours):
        place = next(place for place, each in enumerate(theirs) if each != ours[place])
        return f"[{place}]{first_difference(theirs[place], ours[place])}"
    return f" {theirs!r} became {ours!r}"


@pytest.fixture
def move(tmp_path):
    made = Move(tmp_path)
    try:
        trio.run(made.start_cluster)
        yield made
    finally:
        made.source.remove()
        trio.run(made.cluster.stop)
        print(*map(made.cluster.log_tail, made.cluster.numbers), sep="\n")
        made.cluster.remove_files()


@pytest.mark.parametrize("seed", [1, 2, 79, 526])
async def test_generated_source_behaves_as_before(move, seed):
    chance = chance_from(seed)
    settings = {each: chance.choice(each.values) for each in chance.sample(ODDITIES, 12)}
    declined = {each.name for each in settings if each.is_narrow and chance.random() < 0.3}
    move.start_source(settings, *chance.choice(ZONES))
    applications = [Application(name, chance) for name in chance.sample(["shop_prod", "blog"], 2)]
    for application in applications:
        move.source.execute(PLAIN_SESSION, *application.installation())

    await move.take_advice(applications[0], declined)
    for application in applications:
        await move.move_in(application)
    move.source.execute(
        f"GRANT ALL ON *.* TO {SUPERUSER} IDENTIFIED BY '{PASSWORD}' WITH GRANT OPTION",
        *(f"GRANT {each.role} TO {SUPERUSER} WITH ADMIN OPTION" for each in applications),
    )
    outcomes = await move.outcomes([probe for each in applications for probe in each.probes()], chance)

    named = {database: set(re.findall(r"\w+", notes)) for database, notes in move.notes.items()}
    compared = [each for each in outcomes if each[0].unless_named not in named.get(each[0].database, ())]
    differences = [
        f"{probe}\n    {first_difference(theirs, ours)}" for probe, theirs, ours in compared if theirs != ours
    ]
    assert not differences, "\n".join(differences)
    for each in applications:
        assert set(re.findall(r"(?m)^note: (\w+) is .* on the source", move.notes[each.database])) == declined
        assert each.certified in named[each.database]
    assert len(compared) > 0.85 * len(outcomes)
    # Equal errors would prove little.
    assert sum(not isinstance(theirs[-1], int) for _, theirs, _ in compared) > 0.6 * len(compared)
