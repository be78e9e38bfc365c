"""A running MediaWiki, whose search table is MyISAM, is moved into a cluster by docs/import.md."""

import re
import shlex
import subprocess

import pytest
import trio

from bench import sites, sysbench
from tests.support.cluster.comparing import assert_identical
from tests.support.cluster.moving import run_import, take_way_back, wait_ready
from tests.support.cluster.under_test import ClusterUnderTest
from tests.support.importing import PASSWORD, USER, as_source, source_server
from tests.support.paths import ROOT
from tests.support.waiting import until

pytestmark = pytest.mark.compat

[WIKI] = (site for site in sites.SITES if site.name == "MediaWiki")


@pytest.fixture
def source(tmp_path):
    """Yield a plain MariaDB with an installed wiki."""
    subprocess.run([ROOT / "docker/install-packages", "mediawiki", "php-cli", "php-mysql"], check=True)
    with source_server() as server:
        as_source(server)
        server.execute(
            f"CREATE DATABASE {sysbench.DATABASE}",
            f"CREATE USER {sysbench.USER} IDENTIFIED BY '{sysbench.PASSWORD}'",
            *(f"GRANT ALL ON {name}.* TO {sysbench.USER}" for name in (sysbench.DATABASE, "mediawiki")),
        )
        sites.install(WIKI, tmp_path / "wiki", sysbench.Endpoint("source", (server.port,)))
        yield server


async def edit(visitor, title, word):
    form = {"action": "edit", "title": title, "text": f"{word} {{number}}", "token": "+\\"}
    await trio.to_thread.run_sync(visitor.visit, sites.Page("edit", "/api.php?format=json", "Success", form))


async def assert_found(visitor, title, word):
    path = f"/api.php?format=json&action=query&list=search&srwhat=text&srsearch={word}"
    await trio.to_thread.run_sync(visitor.visit, sites.Page("search", path, f'"title":"{title}"'))


async def test_running_mediawiki_is_moved_and_then_edited_and_searched(source, tmp_path):
    cluster = ClusterUnderTest()
    try:
        await cluster.start()
        await _move(cluster, source, tmp_path)
    finally:
        await cluster.stop()
        cluster.remove_files()


async def _move(cluster, source, directory):
    def serving(port):
        return sites.serving(WIKI, directory / "wiki", sysbench.Endpoint("wiki", (port,)))

    async def keep_editing(visitor):
        while True:
            await edit(visitor, "Diary", "meanwhile")
            await trio.sleep(1)

    # The wiki's account has the name of the one that a demo cluster begins with.
    [hosts] = await cluster.on_writable([f"SELECT Host FROM mysql.user WHERE User = '{sysbench.USER}'"])
    await cluster.on_writable([f"DROP USER {sysbench.USER}@'{host}'" for (host,) in hosts])
    (password := directory / "password").write_text(PASSWORD)
    arguments = [f"{USER}@127.0.0.1:{source.port}", "mediawiki", "--password-file", str(password)]
    code, said = await run_import(cluster, 1, "check", *arguments)
    assert (code, "mediawiki.searchindex (MyISAM" in said) == (1, True), said
    arguments += [*shlex.split(re.search("add: (.*)", said)[1]), "--without-rows", "mediawiki.objectcache"]

    with serving(source.port) as visitor:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(keep_editing, visitor)
            code, said = await run_import(cluster, 1, "start", *arguments)
            assert code == 0, said
            assert "at the finish: mediawiki.searchindex" in await wait_ready(cluster, 1)
            nursery.cancel_scope.cancel()
        await edit(visitor, "Farewell", "packing")
        await assert_found(visitor, "Farewell", "packing")
    code, said = await run_import(cluster, 1, "finish")
    assert code == 0, said
    await take_way_back(cluster, 1, said, password, source.execute)

    with serving(cluster.node(cluster.followers(await cluster.wait_writable())[0]).mysql_port) as visitor:
        await assert_found(visitor, "Article 1", "wolves")
        await assert_found(visitor, "Farewell", "packing")
        for page in WIKI.pages:
            await trio.to_thread.run_sync(visitor.visit, page)
        await edit(visitor, "Farewell", "arrived")
        await cluster.wait_level()
        await assert_found(visitor, "Farewell", "arrived")

    async def is_back():
        return source.execute("SELECT 1 FROM mediawiki.searchindex WHERE MATCH (si_text) AGAINST ('arrived')")

    await until(is_back, lambda: source.execute("SHOW SLAVE STATUS"))
    await assert_identical(cluster)
