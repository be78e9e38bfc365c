"""Data is replaced only where it is shown to be wrong, and a damaged member passes nothing on."""

import shutil

import pymysql
import pytest
import trio

from tests.support.cluster.commands import config_of, run, wolfscale
from tests.support.cluster.damage import (
    acknowledged,
    compare,
    corrupt,
    damage,
    saved_rows,
    wait_graded,
    wait_result,
    wait_sound,
)
from tests.support.cluster.logs import logged
from wolfscale.api.client import ask, fetch_diagnosis, switch_over
from wolfscale.demo.cluster import Part

pytestmark = pytest.mark.cluster

SETTINGS = {"cluster": {"verify_percent": 0}}
COUNT = "SELECT COUNT(note), SUM(n) FROM stock"
LOSE = "DELETE FROM stock WHERE id > 100"
UPSERT = "INSERT INTO stock VALUES (150, 1, 'new') ON DUPLICATE KEY UPDATE n = 1"


@pytest.fixture
def members(cluster):
    """Make the table, and return the leader and the followers."""

    async def prepare():
        await cluster.on_writable(
            [
                "CREATE OR REPLACE TABLE demo.stock (id INT PRIMARY KEY, n INT, note TEXT)",
                "INSERT INTO demo.stock SELECT seq, 0, REPEAT(seq, 200) FROM demo.seq_1_to_200",
            ]
        )
        await wait_sound(cluster)
        assert (await compare(cluster)).is_equal  # this confirms the last test's repairs
        leader = await cluster.wait_writable()
        return leader, *cluster.followers(leader)

    return trio.run(prepare)


async def assert_everywhere(cluster, sql, wanted):
    for number in cluster.numbers:
        await wait_result(cluster, number, sql, wanted)
    await wait_sound(cluster)


async def wait_undecided(cluster, number):
    await cluster.wait_for(
        lambda found: found[number] and any(not one.sound for one in found[number].verification.differing),
        "an alert",
    )


async def lose_data(cluster, number):
    await cluster.terminate(number)
    shutil.rmtree(cluster.node(number).data_dir / "mysql")


async def repair(cluster, *options):
    code, _, words = await wolfscale("verify", "demo", "--repair", *options, *config_of(cluster, 1))
    return code, words


async def test_leader_that_the_followers_outvote_steps_down_and_is_repaired(cluster, members):
    leader, follower, _ = members
    await damage(cluster, leader, LOSE)
    await run(cluster, follower, [UPSERT])
    await assert_everywhere(cluster, COUNT, ((200, 1),))
    assert await cluster.wait_writable() != leader
    assert "150" * 200 in saved_rows(cluster, follower)


async def test_leader_whose_changes_fit_no_follower_steps_down_before_any_comparison(cluster, members):
    leader, *_ = members
    await damage(cluster, leader, LOSE)
    with await cluster.admin(leader) as blocking, blocking.cursor() as cursor:
        for statement in ("USE demo", "LOCK TABLES stock WRITE", UPSERT):
            cursor.execute(statement)
        await cluster.wait_for(lambda found: found[leader] and not found[leader].writable, "the drain")
    await assert_everywhere(cluster, COUNT, ((200, 1),))


async def test_two_copies_that_differ_are_both_kept_until_a_third_decides(cluster, members):
    leader, follower, third = members
    await cluster.terminate(third)
    await damage(cluster, leader, LOSE)
    await run(cluster, leader, [UPSERT, "UPDATE stock SET n = 1 WHERE id = 1"])
    await wait_undecided(cluster, follower)
    findings = (await fetch_diagnosis(cluster.node(follower).endpoint)).findings
    assert any("nobody can tell" in str(finding) for finding in findings)
    await wait_result(cluster, follower, COUNT, ((200, 2),))
    await wait_result(cluster, leader, COUNT, ((101, 2),))
    cluster.launch(third)
    await assert_everywhere(cluster, COUNT, ((200, 2),))


async def test_known_damage_outlives_restarts_and_a_rename_and_is_never_passed_on(cluster, members, tmp_path):
    leader, bad, other = members
    await damage(cluster, bad, LOSE)
    assert (await compare(cluster)).differences
    await wait_graded(cluster, {bad: "damaged"})
    code, _, words = await wolfscale("switch-over", "--to", f"node-{bad}", *config_of(cluster, other))
    assert (code, "is damaged" in words) == (1, True)
    await run(cluster, leader, ["RENAME TABLE stock TO renamed"])
    await cluster.wait_for(
        lambda found: (
            [one.name for one in found[bad].verification.differing if one.sound] == ["demo.renamed"]
        ),
        "the verdict to follow the table",
    )
    count = COUNT.replace("stock", "renamed")
    assert await run(cluster, bad, [count, "SET wolfscale_node = 'local'", count]) == [
        ((200, 0),),
        (),
        ((100, 0),),
    ]
    code, _, words = await wolfscale("backup", str(tmp_path / "backup"), *config_of(cluster, bad))
    assert (code, "is damaged" in words) == (1, True)
    cluster.pause(bad, Part.NODE)
    code, _, words = await wolfscale("backup", str(tmp_path / "backup"), *config_of(cluster, bad))
    cluster.resume(bad, Part.NODE)
    assert (code, "is damaged" in words) == (1, True)

    await lose_data(cluster, other)
    await cluster.terminate_together([bad, leader])
    cluster.launch(bad)
    cluster.launch(other)
    await cluster.wait_for(
        lambda found: found[other] and f"waits for node-{leader}" in found[other].database.reason,
        "the clone to wait",
    )
    cluster.launch(leader)
    await cluster.wait_successor(bad)
    await cluster.wait_level()
    assert logged(cluster, other, "cloned")[-1]["donor"] == f"node-{leader}"
    assert (await repair(cluster))[0] == 0
    await assert_everywhere(cluster, count, ((200, 0),))
    await run(cluster, leader, ["DROP TABLE renamed"])


async def test_clone_of_unknown_damage_does_not_outvote_the_sound_member(cluster, members):
    leader, bad, other = members
    await damage(cluster, bad, LOSE)
    await lose_data(cluster, other)
    cluster.launch(other)
    await cluster.wait_level()
    assert logged(cluster, other, "cloned")[-1]["donor"] == f"node-{bad}"
    await run(cluster, leader, [UPSERT])
    await wait_undecided(cluster, leader)
    code, words = await repair(cluster)
    assert (code, "--from" in words) == (1, True)
    assert (await repair(cluster, "--from", f"node-{leader}"))[0] == 0
    await assert_everywhere(cluster, COUNT, ((200, 1),))


async def test_followers_that_lack_an_acknowledged_statement_do_not_outvote_the_leader(cluster, members):
    leader, follower, _ = members
    await damage(cluster, leader, "DELETE FROM stock WHERE id > 1")
    await run(cluster, leader, ["ALTER TABLE stock ADD UNIQUE (n)", "UPDATE stock SET n = 5"])
    await wait_undecided(cluster, leader)
    await wait_result(cluster, follower, COUNT, ((200, 5),))
    code, words = await repair(cluster, "--from", f"node-{follower}")
    assert code == 0, words
    await assert_everywhere(cluster, COUNT, ((200, 5),))


async def test_operator_can_overrule_the_majority(cluster, members):
    leader, follower, right = members
    for number in (leader, follower):
        await damage(cluster, number, LOSE)
    await compare(cluster)
    await wait_graded(cluster, {right: "damaged"})
    code, words = await repair(cluster, "--from", f"node-{right}")
    assert code == 0, words
    await assert_everywhere(cluster, COUNT, ((200, 0),))


@pytest.mark.parametrize("reader", ["follower", "http", "leader"])
async def test_corrupt_page_is_noticed_from_a_read_and_repaired(cluster, members, reader):
    _, bad, other = members
    cluster.plant(bad)
    await corrupt(cluster, bad, "stock")
    if reader == "follower":
        assert await run(cluster, bad, [COUNT]) == [((200, 0),)]
    elif reader == "http":
        response = await ask(cluster.node(bad).endpoint, "/query", body={"sql": COUNT, "database": "demo"})
        assert response.status == 200, response.body
    else:
        await switch_over(cluster.node(bad).endpoint, f"node-{bad}", timeout_seconds=60)
        assert await acknowledged(cluster, other, f"{COUNT} FOR UPDATE") == ((200, 0),)
    await assert_everywhere(cluster, COUNT, ((200, 0),))
    assert not cluster.was_cloned(bad)


async def test_statement_that_fails_and_is_not_logged_is_undone(cluster, members):
    leader, follower, _ = members
    replace = "CREATE OR REPLACE TABLE stock (id INT PRIMARY KEY) SELECT 1 id FROM seq_1_to_2"
    with pytest.raises(pymysql.IntegrityError):
        await run(cluster, follower, ["SET autocommit = 0", replace])
    await cluster.wait_successor(leader)
    await assert_everywhere(cluster, COUNT, ((200, 0),))
