"""The page over https and behind a reverse proxy: it works, and its links are right or absent."""

import socket
import ssl
import subprocess
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager, contextmanager
from pathlib import Path

import pytest

from tests.api.api_serving import Source, serving
from tests.dashboard.dashboard_values import published_at
from tests.dashboard.page_inspection import LIVE
from tests.dashboard.page_node import FakeNode
from tests.support.browser.chromium import Chromium, Page
from tests.support.dated_certificates import certificate
from wolfscale.api.access import AccessPolicy
from wolfscale.api.server import ServerOptions
from wolfscale.api.services import Services

pytestmark = pytest.mark.browser

OTHERS = ["http://127.0.0.1:2/", "http://127.0.0.1:3/"]


@asynccontextmanager
async def served(options: ServerOptions) -> AsyncIterator[int]:
    """Yield the port of a node's real HTTP side, which publishes that port."""
    source = Source()
    async with serving(options, Services(status=source, statements=FakeNode())) as port:
        source.shown = published_at(f"http{'s' if options.tls else ''}://127.0.0.1:{port}")
        yield port


@contextmanager
def reverse_proxy(
    front: socket.socket, port: int, directory: Path, *, tls: bool, prefix: str
) -> Iterator[None]:
    """Run HAProxy in front of a port; it passes on only what is below the prefix."""
    secure = f"ssl crt {certificate(directory / 'proxy.pem')}" if tls else ""
    config = directory / "haproxy.cfg"
    config.write_text(
        "global\n maxconn 50\n"
        "defaults\n mode http\n timeout connect 60s\n timeout client 60s\n timeout server 60s\n"
        f"listen dashboard\n bind fd@{front.fileno()} {secure}\n"
        f" http-request deny unless {{ path_beg {prefix}/ }}\n"
        f" http-request replace-path ^{prefix}(/.*) \\1\n"
        f" server node 127.0.0.1:{port}\n"
    )
    with subprocess.Popen(["/usr/sbin/haproxy", "-db", "-f", config], pass_fds=[front.fileno()]) as process:
        try:
            yield
        finally:
            process.kill()


async def links_to_others(page: Page, url: str) -> list[str]:
    """Open the page, see all its parts work, and return its links that lead out of its own directory."""
    await page.command("Security.setIgnoreCertificateErrors", ignore=True)
    await page.goto(url)
    await page.wait_until(LIVE)
    await page.wait_until("document.querySelector('#digests-note').innerText.includes('No statement yet')")
    assert await page.text("#verdict-headline") == "The cluster takes writes, node-1 leads"
    assert page.complaints == []
    assert all(request.url.startswith(url) for request in page.requests)
    links = await page.evaluate("Array.from(document.links, (link) => link.href)")
    assert f"{url}docs" in links
    return [link for link in links if not link.startswith(url)]


async def test_page_over_https_works_and_links_to_the_others(chromium: Chromium, tmp_path: Path) -> None:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(certificate(tmp_path / "node.pem"))
    async with served(ServerOptions(tls=context)) as port, chromium.open_page() as page:
        assert await links_to_others(page, f"https://127.0.0.1:{port}/") == OTHERS


async def test_page_under_another_name_of_its_node_links_to_the_others(chromium: Chromium) -> None:
    async with served(ServerOptions()) as port, chromium.open_page() as page:
        assert await links_to_others(page, f"http://localhost:{port}/") == OTHERS


@pytest.mark.parametrize("prefix", ["", "/db/one"], ids=["root", "prefix"])
@pytest.mark.parametrize("tls", [False, True], ids=["http", "https"])
async def test_page_behind_a_reverse_proxy_works_without_links_to_the_others(
    chromium: Chromium, tmp_path: Path, tls: bool, prefix: str
) -> None:
    with socket.create_server(("127.0.0.1", 0)) as front:
        origin = f"http{'s' if tls else ''}://127.0.0.1:{front.getsockname()[1]}"
        policy = AccessPolicy(allowed_origins=(origin,) if tls else ())
        async with served(ServerOptions(policy=policy)) as port, chromium.open_page() as page:
            with reverse_proxy(front, port, tmp_path, tls=tls, prefix=prefix):
                assert await links_to_others(page, f"{origin}{prefix}/") == []


async def test_page_behind_an_unlisted_https_proxy_names_the_key(chromium: Chromium, tmp_path: Path) -> None:
    with socket.create_server(("127.0.0.1", 0)) as front:
        url = f"https://127.0.0.1:{front.getsockname()[1]}/"
        async with served(ServerOptions()) as port, chromium.open_page() as page:
            with reverse_proxy(front, port, tmp_path, tls=True, prefix=""):
                await page.command("Security.setIgnoreCertificateErrors", ignore=True)
                await page.goto(url)
                await page.wait_until("document.body.innerText.includes('allowed_origins')")
                assert page.statuses[f"{url}dashboard/assets/dashboard.js"] == 403
