"""The page in a real browser, over data that the test decides on."""

import re
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

import pytest

from tests.dashboard.dashboard_values import NOW, WORRIES, data, healthy_members, healthy_node
from tests.dashboard.page_inspection import foreign_requests
from tests.dashboard.page_node import FakeNode
from tests.support.browser.chromium import Chromium, Page
from tests.support.statuses import altering
from wolfscale.api.dashboard_models import Event, Finding, Severity
from wolfscale.api.models import (
    BackupStatus,
    CloneStatus,
    DatabaseState,
    DatabaseStatus,
    DrillStatus,
    FailoverStatus,
    HostStatus,
    ImportStatus,
    LockStatus,
    RaftRole,
    VerificationStatus,
)

pytestmark = pytest.mark.browser

LIVE = "document.body?.dataset.state === 'live'"


@asynccontextmanager
async def shown(chromium: Chromium, node: FakeNode) -> AsyncIterator[Page]:
    """The node's page, live; nothing must go wrong in it, and nothing be asked of others."""
    async with node.served(), chromium.open_page() as page:
        await page.goto(node.url)
        await page.wait_until(LIVE)
        yield page
        assert page.complaints == []
        assert foreign_requests(page, node.url) == []


async def test_healthy_cluster_shows_first_that_it_takes_writes(chromium: Chromium, node: FakeNode) -> None:
    async with shown(chromium, node) as page:
        assert await page.text("#verdict-headline") == "The cluster takes writes, node-1 leads"
        facts = (await page.text("#verdict-facts")).replace("\n\n", "\n").splitlines()
        assert facts[:10] == [
            "Leader",
            "node-1",
            "Term",
            "3",
            "Voters alive",
            "3 of 3",
            "May still fail",
            "1 voter",
            "A failover now",
            "about 1 s",
        ]
        assert await page.evaluate("document.title") == "node-1: takes writes – WolfScale"
        rows = [row.split("\t") for row in await page.texts("#members tbody tr")]
        assert [[cell.strip() for cell in (*row[:7], row[-1].split()[-1])] for row in rows] == [
            [
                "node-1 (this node)",
                "leader, takes writes",
                "primary",
                "2",
                "0.3 s",
                "50",
                "10",
                "127.0.0.1:7400",
            ],
            ["node-2", "follower", "replica", "2", "0.3 s", "50", "10", "127.0.0.1:7401"],
            ["node-3", "follower", "replica", "2", "0.3 s", "50", "10", "127.0.0.1:7402"],
        ]
        assert (await page.text("#findings")).split() == ["Good", "Nothing", "is", "wrong."]


async def test_none_may_fail_while_no_member_could_take_over(chromium: Chromium, node: FakeNode) -> None:
    node.data = data(healthy_node().model_copy(update={"failover": FailoverStatus(spare_leaders=0)}))
    async with shown(chromium, node) as page:
        facts = (await page.text("#verdict-facts")).replace("\n\n", "\n").splitlines()
        assert facts[5:10] == ["3 of 3", "May still fail", "none", "A failover now", "not possible"]


async def test_restorable_times_are_shown(chromium: Chromium, node: FakeNode) -> None:
    backup = BackupStatus(targets={}, restorable_from=1_600_000_007, restorable_to=1_601_000_009)
    node.data = data(healthy_node().model_copy(update={"backup": backup}))
    async with shown(chromium, node) as page:
        times = r"Restorable\s+from 1\d Sep\w* [\d:]+:47 to 2\d Sep\w* [\d:]+:29"
        assert re.search(times, await page.text("#verdict-facts"))


@pytest.mark.parametrize(
    ("proof", "line"),
    [
        (None, "not yet"),
        (DrillStatus(at=1_600_000_000, seconds=600, outcome="compared"), r"\d+ d \d+ h ago, in 10 min"),
    ],
)
async def test_last_proven_restore_is_shown(chromium: Chromium, node: FakeNode, proof, line) -> None:
    node.data = data(healthy_node().model_copy(update={"backup": BackupStatus(targets={}, proof=proof)}))
    async with shown(chromium, node) as page:
        assert re.search(rf"Restore proven\s+{line}", await page.text("#verdict-facts"))


async def test_import_is_shown(chromium: Chromium, node: FakeNode) -> None:
    status = ImportStatus(
        source="old:3306", databases=("shop",), phase="following", lag_seconds=1.5, compared_share=0.5
    )
    node.data = data(healthy_node().model_copy(update={"importing": status}))
    async with shown(chromium, node) as page:
        line = "shop from old:3306: following, less than 2 s behind, 50% compared"
        assert line in await page.text("#verdict-facts")


async def test_links_lead_to_the_other_members_pages(chromium: Chromium, node: FakeNode) -> None:
    async with shown(chromium, node) as page:
        links = await page.evaluate(
            "Array.from(document.querySelectorAll('nav a'), (a) => [a.innerText, a.href])"
        )
        assert links == [["node-1", ""], ["node-2", "http://127.0.0.1:2/"], ["node-3", "http://127.0.0.1:3/"]]


async def test_findings_come_with_their_next_step(chromium: Chromium, node: FakeNode) -> None:
    node.data = data(findings=WORRIES)
    async with shown(chromium, node) as page:
        assert [text.split("\n\n") for text in await page.texts("#findings li")] == [
            [word, finding.what, finding.next_step]
            for word, finding in zip(("Error", "Warning", "Note"), WORRIES, strict=True)
        ]


@pytest.mark.parametrize(
    ("change", "headline"),
    [
        ({"leader": None}, "No writes: the voters are electing a leader"),
        ({"members": (*healthy_members()[:1],)}, "The cluster takes writes, node-1 leads"),
        (
            {"members": tuple(m.model_copy(update={"alive": m.number == 1}) for m in healthy_members())},
            "Writes wait: 1 of 3 voters can acknowledge them, 2 needed",
        ),
        (
            {
                "members": tuple(
                    m.model_copy(update={"alive": m.number == 2, "writable": False})
                    for m in healthy_members()
                )
            },
            "No writes: 1 of 3 voters alive, 2 needed",
        ),
        (
            {
                "members": tuple(
                    m.model_copy(
                        update={"writable": False, "database": DatabaseStatus(state=DatabaseState.PROMOTING)}
                    )
                    for m in healthy_members()
                )
            },
            "No writes yet: node-1 leads, its MariaDB is not ready (promoting)",
        ),
    ],
)
async def test_verdict_says_why_there_are_no_writes(
    chromium: Chromium, node: FakeNode, change: dict[str, object], headline: str
) -> None:
    node.data = data(healthy_node().model_copy(update=change))
    async with shown(chromium, node) as page:
        assert await page.text("#verdict-headline") == headline


async def test_members_show_silence_clones_learners_and_witnesses(chromium: Chromium, node: FakeNode) -> None:
    one, two, three = healthy_members()
    clone = CloneStatus(
        donor="node-1", phase="receiving", received_bytes=3 << 29, total_bytes=4 << 30, seconds_left=180
    )
    members = (
        one,
        two.model_copy(update={"alive": False}),
        three.model_copy(
            update={
                "suffrage": "learner",
                "database": DatabaseStatus(
                    state=DatabaseState.CLONING, reason="its disk is new", clone=clone
                ),
            }
        ),
        three.model_copy(
            update={
                "id": "w",
                "number": 4,
                "name": "node-4",
                "suffrage": "witness",
                "database": DatabaseStatus(state=DatabaseState.NONE),
            }
        ),
    )
    node.data = data(healthy_node().model_copy(update={"members": members, "role": RaftRole.FOLLOWER}))
    async with shown(chromium, node) as page:
        rows = [[cell.strip() for cell in row.split("\t")] for row in await page.texts("#members tbody tr")]
        assert rows[1][1:4] == ["not heard from (voter)", "replica, when last heard", "–"]
        assert rows[2][1:3] == ["learner", "cloning: receiving 1.5 GiB of 4 GiB from node-1, 3 min left"]
        assert rows[3][1:6] == ["witness", "none", "–", "–", "–"]
        # Who holds what of the log is known by the leader only.
        assert {len(row) for row in rows} == {10}


async def test_members_show_sessions_disk_space_and_versions_while_they_are_heard(
    chromium: Chromium, node: FakeNode
) -> None:
    one, two, three = healthy_members()
    reported = {
        "sessions": 1200,
        "host": HostStatus(version="0.6.0", disk_total_bytes=8 << 30, disk_free_bytes=2 << 30),
        "database": DatabaseStatus(state=DatabaseState.REPLICA, version="10.11.15-MariaDB-0+deb12u1"),
    }
    members = (
        one.model_copy(update=reported),
        two.model_copy(update={**reported, "alive": False}),
        three.model_copy(update={"host": HostStatus(version="0.5.0")}),
    )
    node.data = data(healthy_node().model_copy(update={"members": members}))
    async with shown(chromium, node) as page:
        assert await page.texts("#members td.sessions") == ["1,200", "–", "–"]
        assert await page.texts("#members td.disk") == ["2\u00a0GiB (25%)", "–", "–"]
        assert await page.texts("#members td.versions") == [
            "WolfScale 0.6.0\nMariaDB 10.11.15",
            "–",
            "WolfScale 0.5.0",
        ]


async def test_banner_is_amber_while_no_voter_may_fail(chromium: Chromium, node: FakeNode) -> None:
    look = "document.querySelector('#verdict').dataset.look"
    one, two, three = healthy_members()
    async with shown(chromium, node) as page:
        assert await page.evaluate(look) == "good"
        members = (one, two, three.model_copy(update={"alive": False}))
        node.data = data(healthy_node().model_copy(update={"members": members}))
        await page.wait_until(f"{look} === 'warning'")
        assert await page.text("#verdict-headline") == "The cluster takes writes, node-1 leads"
        assert "Writes can stop if a voter fails now." in await page.text("#verdict-detail")


async def test_members_show_their_addresses_for_clients(chromium: Chromium, node: FakeNode) -> None:
    one, two, three = healthy_members()
    local = {"mysql_address": ""}
    members = (one.model_copy(update=local), two, three.model_copy(update=local))
    node.data = data(healthy_node().model_copy(update={"members": members}))
    async with shown(chromium, node) as page:
        assert await page.texts("#members [data-label=Clients]") == ["127.0.0.1:3307", "127.0.0.1:3308", "–"]


async def test_nothing_says_takes_writes_while_they_wait(chromium: Chromium, node: FakeNode) -> None:
    one, *others = healthy_members()
    locked = {"database": DatabaseStatus(state=DatabaseState.PRIMARY, lock=LockStatus(seconds=3))}
    node.data = data(healthy_node().model_copy(update={"members": (one.model_copy(update=locked), *others)}))
    async with shown(chromium, node) as page:
        assert (await page.text("#verdict-headline")).startswith("Writes wait: a session holds a lock")
        assert await page.evaluate("document.title") == "node-1: writes wait – WolfScale"
        assert await page.text("#members .chip[data-look=warning]") == "leader, writes wait"
        assert "takes writes" not in await page.text("body")


async def test_banner_and_title_are_as_severe_as_the_findings(chromium: Chromium, node: FakeNode) -> None:
    node.data = data(findings=WORRIES)
    async with shown(chromium, node) as page:
        assert (await page.text("#verdict-headline")).endswith("leads, with 1 error, 1 warning and 1 note")
        assert await page.evaluate("document.querySelector('#verdict').dataset.look") == "error"
        assert await page.evaluate("document.title") == "node-1: error, takes writes – WolfScale"


async def test_ages_and_times_go_by_the_nodes_clock(chromium: Chromium, node: FakeNode) -> None:
    now = 1_600_000_007
    backup = BackupStatus(targets={}, proof=DrillStatus(at=now - 600, seconds=5, outcome="compared"))
    changes = {"backup": backup, "verification": VerificationStatus(equal_at=now - 42)}
    event = Event(time=now - 1, kind="leader", text="node-1 leads")
    node.data = data(healthy_node().model_copy(update=changes), events=[event]).model_copy(
        update={"time": now}
    )
    async with shown(chromium, node) as page:
        facts = await page.text("#verdict-facts")
        assert re.search(r"found equal\s+42 s ago.*Restore proven\s+10 min ago", facts, re.DOTALL)
        assert re.fullmatch(r"Live, \d\d:\d\d:47", await page.text("#link-text"))
        assert re.fullmatch(r"\d\d:\d\d:46", await page.text("#events time"))


async def test_schema_change_is_shown_while_it_runs(chromium: Chromium, node: FakeNode) -> None:
    node.data = data(altering(healthy_node()))
    async with shown(chromium, node) as page:
        assert await page.text("#schema h3") == "shop.orders"
        assert [row.split("\n")[:2] for row in await page.texts("#schema li li")] == [
            ["node-1", "done"],
            ["node-2", "not begun"],
            ["node-3", "copying rows, 57% (began 3 min ago)"],
        ]
        bars = "Array.from(document.querySelectorAll('progress:not([hidden])'), (bar) => bar.value)"
        assert await page.evaluate(bars) == [57.8]
        node.data = data()
        await page.wait_until("document.querySelector('#schema').hidden")


async def test_page_follows_the_data_without_a_reload(chromium: Chromium, node: FakeNode) -> None:
    async with shown(chromium, node) as page:
        await page.evaluate("window.same = true")
        event = Event(time=NOW, kind="demotion", text="MariaDB is a replica again", fields={"took_ms": "12"})
        node.data = data(
            healthy_node().model_copy(update={"leader": None, "term": 4}), events=(event, *node.data.events)
        )
        await page.wait_until("document.querySelector('#verdict-headline').innerText.startsWith('No writes')")
        assert "MariaDB is a replica again" in await page.text("#events li")
        assert await page.evaluate("window.same")


async def test_page_of_an_updated_node_is_loaded_anew(chromium: Chromium, node: FakeNode) -> None:
    async with shown(chromium, node) as page:
        await page.evaluate("window.same = true")
        old = healthy_node()
        new = old.process.model_copy(update={"version": "0.2.0"})
        node.data = data(old.model_copy(update={"process": new}))
        await page.wait_until("window.same === undefined")
        await page.wait_until("document.querySelector('#node')?.innerText.includes('0.2.0')")


async def test_long_list_of_events_is_cut_until_all_are_wanted(chromium: Chromium, node: FakeNode) -> None:
    events = [Event(time=NOW - n, kind="member", text=f"number {n // 2}", fields={}) for n in range(40)]
    events[21] = events[20]
    node.data = data(events=events)
    async with shown(chromium, node) as page:
        assert len(await page.texts("#events li")) == 12
        await page.evaluate("document.querySelector('#events-more').click()")
        assert len(await page.texts("#events li")) == 40
        assert await page.text("#events-more") == "Show only the newest"


async def test_statements_show_where_they_went(chromium: Chromium, node: FakeNode) -> None:
    async with shown(chromium, node) as page:
        shares = [text.split("\n")[-1] for text in await page.texts("#statements dl div")]
        assert shares == ["750 (75 %)", "250 (25 %)", "3", "1", "0", "0"]
        widths = await page.evaluate(
            "Array.from(document.querySelectorAll('.share span'), (part) => part.clientWidth)"
        )
        assert widths[0] == pytest.approx(3 * widths[1], rel=0.02)


async def test_texts_of_others_never_become_markup(chromium: Chromium, node: FakeNode) -> None:
    evil = "<img src=x onerror='document.title=1'><script>alert(1)</script>"
    members = tuple(
        member.model_copy(update={"name": evil, "address": evil, "api_url": "javascript:alert(1)"})
        for member in healthy_members()
    )
    node.data = data(
        altering(healthy_node(), evil).model_copy(update={"name": evil, "members": members}),
        findings=[Finding(severity=Severity.ERROR, what=evil, next_step=evil)],
        events=[Event(time=NOW, kind=evil, text=evil, fields={evil: evil})],
    )
    async with shown(chromium, node) as page:
        assert await page.evaluate("document.querySelectorAll('img, script').length") == 2
        assert await page.evaluate("document.querySelectorAll('a[href^=javascript]').length") == 0
        assert evil in await page.text("#findings")
        assert evil in await page.text("#members")
        assert evil in await page.text("#schema")
        assert evil in await page.text("#events")


async def test_hidden_page_asks_nothing_and_goes_on_when_it_is_seen(
    chromium: Chromium, node: FakeNode
) -> None:
    async with shown(chromium, node) as page:
        await page.evaluate(
            "window.covered = true;"
            "Object.defineProperty(document, 'hidden', { get: () => window.covered });"
            "document.dispatchEvent(new Event('visibilitychange'))"
        )
        await page.wait_until("document.body?.dataset.state === 'paused'")
        assert await page.evaluate("document.title") == "node-1: paused – WolfScale"
        # Two of the page's own seconds later it may have had one request under way, no more.
        before = node.asked
        await page.evaluate("new Promise((resolve) => setTimeout(resolve, 2500))")
        assert node.asked <= before + 1
        # What the node said before is not the present, until it has responded again.
        assert await page.evaluate(
            "window.covered = false; document.dispatchEvent(new Event('visibilitychange'));"
            "[document.title, document.querySelector('#verdict-headline').innerText]"
        ) == ["node-1: connecting – WolfScale", "Asking the node"]
        await page.wait_until(LIVE)
        assert await page.evaluate("document.title") == "node-1: takes writes – WolfScale"
