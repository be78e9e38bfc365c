"""Members find the settings that differ between them, and send values only when a digest is new."""

from dataclasses import dataclass, field

import pytest

from wolfscale.node.errors import RpcUnavailable
from wolfscale.replication.members.settings import (
    Difference,
    MemberSettings,
    ServerVariables,
    differences,
    must_agree,
)
from wolfscale.replication.members.settings_watch import SettingsWatch

OLD, NEW = "10.11.19-MariaDB-log", "11.8.9-MariaDB-log"


def server(version: str = OLD, replicated: dict[str, str] | None = None, **values: str) -> MemberSettings:
    return MemberSettings(server=ServerVariables(version=version, values=values, replicated=replicated or {}))


@pytest.mark.parametrize(
    "name", ["sql_mode", "lower_case_table_names", "slave_type_conversions", "not_known_yet"]
)
def test_variable_must_agree_unless_it_is_known_not_to_matter(name: str) -> None:
    assert must_agree(name)


def test_differing_variable_is_named_with_each_value() -> None:
    members = {
        "a": server(x="1", y="1"),
        "b": server(x="2", y="1"),
        "c": server(y="1"),
        "w": MemberSettings(),
    }
    assert differences(members) == (Difference(name="x", values={"a": "1", "b": "2", "c": None}),)


def test_server_that_has_yet_to_apply_a_set_global_is_left_out() -> None:
    members = {"a": server(x="1"), "b": server(OLD, {"x": "2"}, x="2"), "c": server(OLD, {"x": "2"}, x="2")}
    assert differences(members) == ()
    members["c"] = server(OLD, {"x": "2"}, x="3")
    assert differences(members) == (Difference(name="x", values={"b": "2", "c": "3"}),)


def test_versions_explain_only_what_is_equal_within_each() -> None:
    members = {
        "a": server(default="1", option="1", removed="1"),
        "b": server(default="1", option="2", removed="1"),
        "c": server(NEW, default="2", option="1", added="1"),
    }
    found = {each.name: each.follows_version for each in differences(members)}
    assert found == {"default": True, "option": False}


def test_key_is_compared_among_the_members_that_use_it() -> None:
    keys = {"a": {"x": "1", "y": "1"}, "b": {"x": "2"}, "c": {"y": "1"}}
    found = differences({name: MemberSettings(keys=each) for name, each in keys.items()})
    assert found == (Difference(name="x", values={"a": "1", "b": "2"}),)


@dataclass
class Members:
    """Each of these members has a watch, and its name as its address."""

    settings: dict[str, MemberSettings]
    digests: dict[str, str] = field(default_factory=dict)
    sent: list[bytes] = field(default_factory=list)
    is_cut: bool = False

    def __post_init__(self) -> None:
        self.watches = {name: self._watch(name) for name in self.settings}

    def _watch(self, name: str) -> SettingsWatch:
        return SettingsWatch(
            name,
            keys=lambda: self.settings[name].keys,
            server=lambda: self.settings[name].server,
            secret=b"the cluster's secret",
            peers=lambda: {peer: (peer, digest) for peer, digest in self.digests.items() if peer != name},
            fetch=self._fetch,
            announce=lambda digest: self.digests.update({name: digest}),
        )

    async def _fetch(self, address: str) -> bytes:
        if self.is_cut:
            raise RpcUnavailable("cut off")
        self.sent.append(await self.watches[address].respond(b""))
        return self.sent[-1]

    async def found(self) -> tuple[Difference, ...]:
        for watch in 2 * list(self.watches.values()):
            await watch.compare()
        (found,) = {repr(watch.differences): watch.differences for watch in self.watches.values()}.values()
        return found


async def test_members_that_agree_send_no_values_and_ask_no_older_release() -> None:
    members = Members({"a": server(x="1", y="2"), "b": server(y="2", x="1")}, digests={"older": ""})
    assert await members.found() == ()
    assert members.sent == []


async def test_changed_key_is_fetched_once_and_reported_until_it_agrees_again() -> None:
    members = Members({"a": MemberSettings(keys={"x": "1"}), "b": MemberSettings(keys={"x": "1"})})
    assert await members.found() == ()
    members.settings["b"], members.is_cut = MemberSettings(keys={"x": "2"}), True
    for name in "ba":
        await members.watches[name].compare()
    assert members.watches["a"].differences == ()
    members.is_cut = False
    for _ in range(2):
        assert await members.found() == (Difference(name="x", values={"a": "1", "b": "2"}),)
    assert len(members.sent) == 1
    members.settings["a"] = members.settings["b"]
    assert await members.found() == ()


async def test_secrets_are_compared_without_being_sent() -> None:
    def secrets(token: str) -> MemberSettings:
        return server(OLD, {"any": "hunter2"}, init_connect="SET @k = 'hunter2'", vault_token=token)

    members = Members({"a": secrets("hunter2"), "b": secrets("hunter3\udcff")})
    assert [each.name for each in await members.found()] == ["vault_token"]
    assert members.sent
    assert not any(b"hunter" in each for each in members.sent)
