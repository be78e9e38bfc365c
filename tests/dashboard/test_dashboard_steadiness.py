"""The page changes each second without taking a click, the focus or a selection from its reader."""

import json

import pytest

from tests.dashboard.dashboard_values import WORRIES, data
from tests.dashboard.page_inspection import LIVE, SILENT
from tests.dashboard.page_node import FakeNode
from tests.support.browser.chromium import Chromium, Page

pytestmark = pytest.mark.browser

SELECTED = "getSelection().toString()"


async def select(page: Page, selector: str, words: str) -> None:
    await page.evaluate(
        f"(() => {{ const text = document.querySelector({json.dumps(selector)}).firstChild;"
        f"const start = text.data.indexOf({json.dumps(words)});"
        f"getSelection().setBaseAndExtent(text, start, text, start + {len(words)}); }})()"
    )


async def until_changed(page: Page, selector: str) -> None:
    before = json.dumps(await page.text(selector))
    await page.wait_until(f"document.querySelector({json.dumps(selector)}).innerText !== {before}")


async def test_link_of_a_dead_node_keeps_its_focus_and_takes_a_slow_click(
    chromium: Chromium, node: FakeNode
) -> None:
    other = FakeNode()
    status = node.data.status
    members = tuple(one.model_copy(update={"api_url": other.url.rstrip("/")}) for one in status.members)
    node.data = data(status.model_copy(update={"members": members}))
    async with other.served(), chromium.open_page() as page:
        async with node.served():
            await page.goto(node.url)
            await page.wait_until(LIVE)
        await page.wait_until(SILENT)
        x, y = await page.evaluate(
            "(() => { window.link = document.querySelector('#verdict a'); link.focus();"
            "const box = link.getBoundingClientRect(); return [box.x + 5, box.y + 5]; })()"
        )
        await select(page, "#verdict-detail", "This page goes on")
        await until_changed(page, "#verdict-detail")
        assert await page.evaluate(SELECTED) == "This page goes on"
        assert await page.evaluate("link.isConnected")
        button = {"x": x, "y": y, "button": "left", "clickCount": 1}
        await page.command("Input.dispatchMouseEvent", type="mousePressed", **button)
        await until_changed(page, "#verdict-detail")
        assert await page.evaluate("document.activeElement === link")
        await page.command("Input.dispatchMouseEvent", type="mouseReleased", **button)
        await page.wait_until(f"location.href === '{other.url}'")


async def test_selection_in_a_finding_outlives_its_figures_and_its_neighbours(
    chromium: Chromium, node: FakeNode
) -> None:
    error, warning, _ = WORRIES
    earlier = error.model_copy(update={"what": "something else", "next_step": "another step"})
    node.data = data(findings=(earlier, error))
    async with node.served(), chromium.open_page() as page:
        await page.goto(node.url)
        await page.wait_until(LIVE)
        await select(page, "#findings li:nth-child(2) .what", "node-3")
        later = error.model_copy(update={"what": error.what.replace("42 s", "2 minutes")})
        for findings in ((later, warning), (warning, earlier, later), (later, earlier, warning)):
            node.data = data(findings=findings)
            whats = json.dumps([finding.what for finding in findings])
            await page.wait_until(
                f"Array.from(document.querySelectorAll('.what'), (one) => one.innerText).join() == {whats}"
            )
            assert await page.evaluate(SELECTED) == "node-3"


async def test_page_with_the_same_data_makes_no_element_anew(chromium: Chromium, node: FakeNode) -> None:
    node.data = data(findings=WORRIES)
    async with node.served(), chromium.open_page() as page:
        await page.goto(node.url)
        await page.wait_until(f"{LIVE} && document.querySelector('#digests-note').innerText")
        await page.evaluate(
            "window.removed = []; new MutationObserver((changes) => changes"
            ".filter((change) => getComputedStyle(change.target).pointerEvents !== 'none')"
            ".forEach((change) => change.removedNodes.forEach((one) => removed.push(one.textContent))))"
            ".observe(document.body, { childList: true, subtree: true })"
        )
        node.data = node.data.model_copy(update={"time": node.data.time + 1})
        await until_changed(page, "#link-text")
        assert await page.evaluate("removed") == []
