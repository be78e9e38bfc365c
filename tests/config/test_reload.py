"""A reload applies the keys that can change, names the others, and changes nothing if the file is wrong."""

import os
import signal
from contextlib import asynccontextmanager
from functools import partial
from pathlib import Path

import msgspec
import pytest
import trio

from tests.support.waiting import until
from wolfscale.config import InvalidConfigError, ProxyConfig, parse
from wolfscale.config.reload_socket import request_reloads
from wolfscale.config.reloader import Reloader
from wolfscale.config.reloading import RELOADABLE, reloaded
from wolfscale.config.shape import SECTIONS
from wolfscale.container.variables import document
from wolfscale.proxy.cluster.settings import ProxySettings

NODE = '[node]\nid = "a"\n'


def parsed(text):
    return parse(NODE + text, path=Path("wolfscale.toml"), environment={"LEVEL": "Strong"})


@asynccontextmanager
async def running(path, text=""):
    """Yield a reloader that serves a file, and the configurations that it has given to its process."""
    path.write_text(NODE + text)
    reloader, given = Reloader(parsed(text), path, "node a"), []

    async def apply(config):
        given.append(config)

    async with trio.open_nursery() as nursery:
        nursery.start_soon(reloader.run, apply)
        await until(partial(ask, path))
        given.clear()
        yield reloader, given
        nursery.cancel_scope.cancel()


async def ask(path):
    return await trio.to_thread.run_sync(lambda: list(request_reloads(path, 60)))


def test_reloadable_keys_exist():
    assert [key for key in RELOADABLE if key[1] not in SECTIONS[key[0]].model_fields] == []


def test_each_setting_of_a_proxy_is_a_key_and_gets_its_value():
    section = parsed("[proxy]\nmax_lag = 7\nuser_consistency = { a = 'leader' }").proxy
    settings = msgspec.json.decode(msgspec.json.encode(ProxySettings.of(section)))
    assert settings.keys() <= ProxyConfig.model_fields.keys()
    assert settings == section.model_dump(mode="json", include=set(settings))


def test_keys_that_need_a_restart_keep_their_values_and_are_named_each_time():
    read = parsed("[proxy]\nworkers = 3\nmax_lag = 7\n[cluster]\nsecret = 'sixteen characters'")
    first = reloaded(parsed(""), read)
    assert first.applied == (("proxy", "max_lag"),)
    assert first.config == parsed("[proxy]\nmax_lag = 7")
    second = reloaded(first.config, read)
    assert second.applied == ()
    assert first.need_restart == second.need_restart == (("cluster", "secret"), ("proxy", "workers"))


def test_tls_is_not_required_of_clients_before_it_is_offered():
    result = reloaded(parsed("[proxy]\ntls = false"), parsed("[proxy]\nrequire_tls = true"))
    assert result.need_restart == (("proxy", "tls"), ("proxy", "require_tls"))
    assert not result.config.proxy.require_tls


async def test_request_applies_the_file_and_gets_the_outcome(tmp_path):
    async with running(path := tmp_path / "wolfscale.toml") as (reloader, given):
        path.write_text(NODE + "priority = 5\nvoter = false\n")
        [outcome] = await ask(path)
        assert (outcome.applied, outcome.need_restart) == (("node.priority",), ("node.voter",))
        assert given == [reloader.current] == [parsed("priority = 5")]


async def test_sighup_applies_the_file(tmp_path):
    async with running(path := tmp_path / "wolfscale.toml") as (reloader, _):
        path.write_text(NODE + "priority = 5\n")
        os.kill(os.getpid(), signal.SIGHUP)
        await until(lambda: reloader.current.node.priority == 5)


@pytest.mark.parametrize(
    "content",
    [
        None,
        b"",
        b"\xff\xfe[\0",
        NODE.encode() + b"priority = 5\n[proxy]\nmax_lag = -1",
        NODE.encode() + b"priority = 5\n[proxy]\nmax_lags = 1",
        NODE.encode() + b"priority = " + b"[" * 100_000,
    ],
    ids=["absent", "empty", "UTF-16", "value", "key", "nested"],
)
async def test_wrong_file_changes_nothing(tmp_path, content):
    async with running(path := tmp_path / "wolfscale.toml", "priority = 3") as (reloader, given):
        path.unlink()
        if content is not None:
            path.write_bytes(content)
        [outcome] = await ask(path)
        assert outcome.problems or outcome.failure
        assert (outcome.applied, given, reloader.current) == ((), [], parsed("priority = 3"))


async def test_request_finds_the_process_through_links_and_no_process_of_another_file(tmp_path):
    (tmp_path / "directory").symlink_to(tmp_path)
    (tmp_path / "link.toml").symlink_to("directory/wolfscale.toml")
    (tmp_path / "loop.toml").symlink_to("loop.toml")
    async with running(tmp_path / "wolfscale.toml"):
        assert len(await ask(tmp_path / "link.toml")) == 1
        assert await ask(tmp_path / "other.toml") == await ask(tmp_path / "loop.toml") == []


def test_levels_by_user_are_a_table_in_a_file_and_pairs_in_a_variable():
    wanted = {"Reports": "eventual", "jo@example.org": "strong"}
    inline = parsed("[proxy]\nuser_consistency = { Reports = 'EVENTUAL', 'jo@example.org' = '${LEVEL}' }")
    table = parsed("[proxy.user_consistency]\nReports = 'eventual'\n'jo@example.org' = 'strong'")
    variables = {
        "WOLFSCALE_NODE_ID": "a",
        "WOLFSCALE_PROXY_USER_CONSISTENCY": "Reports=eventual, jo@example.org=strong",
    }
    generated = parse(document(variables, {}), path=Path("wolfscale.toml"), environment=variables)
    assert [config.proxy.user_consistency for config in (inline, table, generated)] == [wanted] * 3


@pytest.mark.parametrize(
    ("keys", "reason"),
    [
        ("user_consistency = { 'app@%' = 'node' }", "without a host"),
        ("user_consistency = { app = 'fast' }", 'must be "cluster"'),
        ("user_consistency = 'node'", "must be a table"),
        ("users_without_fallback = ['app@localhost']", "without a host"),
        ("users_without_fallback = ['app@10.0.0.7']", "without a host"),
        ("users_without_fallback = ['report*']", "wildcards"),
        ("users_without_fallback = ['app']\nconsistency = 'leader'", "all of its reads run there"),
    ],
)
def test_rule_that_could_have_no_effect_is_refused(keys, reason):
    with pytest.raises(InvalidConfigError, match=reason):
        parsed(f"[proxy]\n{keys}")
