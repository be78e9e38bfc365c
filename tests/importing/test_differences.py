"""The check names the settings in which a source differs, with remedies that the cluster accepts."""

import json
import re
from dataclasses import replace

import pytest
import trio

from tests.support.importing import PlainTarget, as_source, source_server
from tests.support.mariadb import ScratchMariaDB
from wolfscale.importing.check.check import check
from wolfscale.importing.check.differences import setting_differences
from wolfscale.importing.check.servers import read_server
from wolfscale.mysql.lexer import LexerMode, tokenize
from wolfscale.proxy.rules.refusals import refusal_of
from wolfscale.replication.mariadb.settings import ServerOptions, managed_arguments, overruled

pytestmark = pytest.mark.mariadb


@pytest.fixture(scope="module")
def facts():
    """Return what the check reads from a managed server."""

    async def read(server):
        async with await server.connect() as connection:
            return await read_server(connection)

    with ScratchMariaDB(arguments=managed_arguments(ServerOptions())) as server:
        return trio.run(read, server)


def said(facts, **variables):
    source = replace(facts, variables={**facts.variables, **variables})
    return "\n".join(f"{each.problem}: {each.remedy}" for each in setting_differences(source, facts))


def options_in(text):
    return [
        each for found in re.findall(r"add (.*) to \[database", text) for each in json.loads(f"[{found}]")
    ]


def test_no_remedy_of_any_variable_is_refused_or_overruled(facts):
    text = said(facts, **dict.fromkeys(facts.variables, "999"))
    statements, options = re.findall(r"SET GLOBAL \w+ = ", text), options_in(text)
    assert len(statements) > 40
    assert [each for each in statements if refusal_of(tokenize(each + "99", LexerMode()).tokens)] == []
    assert [setting.name for _, setting in overruled(options)] == ["secure_timestamp"]


LAX_AND_STRICT = {
    **dict.fromkeys(
        (
            *("server_audit_logging", "strict_password_validation", "disconnect_on_expired_password"),
            *("require_secure_transport", "secure_auth", "skip_show_database", "innodb_encrypt_log"),
            *("encrypt_tmp_files", "encrypt_tmp_disk_tables", "innodb_encrypt_temporary_tables"),
        ),
        ("OFF", "ON"),
    ),
    **dict.fromkeys(("local_infile", "old_passwords", "automatic_sp_privileges"), ("ON", "OFF")),
    **dict.fromkeys(("default_password_lifetime", "max_user_connections"), ("0", "90")),
    "innodb_encrypt_tables": ("ON", "FORCE"),
    "secure_timestamp": ("NO", "REPLICATION"),
    "max_password_errors": ("4294967295", "5"),
    "password_reuse_check_interval": ("30", "0"),
    "simple_password_check_minimal_length": ("8", "12"),
    "simple_password_check_digits": ("0", "2"),
    "server_audit_query_log_limit": ("1024", "0"),
    "init_connect": ("", "SET ROLE reader"),
    "block_encryption_mode": ("aes-128-ecb", "aes-256-cbc"),
}


@pytest.mark.parametrize("name", LAX_AND_STRICT)
def test_guarding_variable_is_advised_only_in_the_stricter_direction(facts, name):
    def advice(theirs, ours):
        return said(replace(facts, variables={**facts.variables, name: ours}), **{name: theirs})

    lax, strict = LAX_AND_STRICT[name]
    assert re.fullmatch(f"{name} is .*: keep the cluster's value, [^=]*", advice(lax, strict))
    assert re.search(f"SET GLOBAL {name} =|--{name.replace('_', '-')}=", advice(strict, lax))


def test_remedy_for_sql_mode_does_not_let_grant_create_accounts(facts):
    assert said(facts, sql_mode="ANSI_QUOTES").endswith("sql_mode = 'ANSI_QUOTES,NO_AUTO_CREATE_USER'")
    assert said(facts, sql_mode=facts.variables["sql_mode"].replace("NO_AUTO_CREATE_USER", "")) == ""


async def test_hardened_cluster_is_advised_no_value_of_a_plain_source():
    plugins = "--plugin-load-add=server_audit;sql_errlog;simple_password_check;password_reuse_check;auth_pam"
    hardened = [
        *("--server-audit-logging", "--server-audit-events=CONNECT", "--server-audit-incl-users=app"),
        *("--sql-error-log-rotations=99", "--simple-password-check-minimal-length=12", "--local-infile=0"),
        *("--secure-file-priv=/usr", "--tls-version=TLSv1.3", "--skip-name-resolve"),
        *("--max-user-connections=60", "--max-password-errors=5", "--skip-show-database"),
    ]
    async with (
        ScratchMariaDB(arguments=[plugins, *hardened]) as cluster,
        ScratchMariaDB(arguments=[plugins]) as source,
        await cluster.connect() as ours,
        await source.connect() as theirs,
    ):
        facts, plain = await read_server(ours), await read_server(theirs)
    # A source without the plugins lacks their variables.
    of_plugins = ("server_audit", "sql_error_log", "simple_password", "password_reuse", "pam_")
    bare = {name: value for name, value in plain.variables.items() if not name.startswith(of_plugins)}
    for variables in (plain.variables, bare):
        found = list(setting_differences(replace(plain, variables=variables), facts))
        assert len(found) >= 9
        assert [each for each in found if not each.remedy.startswith("keep the cluster's value")] == []


def test_unknown_variable_is_named_and_no_secret_is_shown(facts):
    facts = replace(facts, variables={**facts.variables, "vault_token": "", "novelty": "1"})
    secrets = dict.fromkeys(("wsrep_sst_auth", "report_password", "vault_token", "other_pwd"), "4711")
    text = said(facts, **secrets, novelty="2", plugins_text="x4711", init_connect="SET NAMES utf8, @k = 4711")
    assert "4711" not in text
    assert "novelty is 2 on the source and 1 on the cluster" in text
    assert all(name in text for name in ("vault_token", "other_pwd", "plugins_text", "init_connect"))


def test_tuning_and_the_defaults_of_galera_are_not_named(facts):
    galera = {"wsrep_on": "ON", "auto_increment_increment": "3", "innodb_autoinc_lock_mode": "2"}
    assert said(facts, **galera, innodb_io_capacity="9", max_connections="151") == ""
    assert "auto_increment_increment" in said(facts, **galera, wsrep_auto_increment_control="OFF")


def test_only_a_time_zone_or_sql_mode_with_another_effect_is_in_the_way(facts):
    def in_the_way(utc_offsets=facts.utc_offsets, **variables):
        source = replace(facts, variables={**facts.variables, **variables}, utc_offsets=utc_offsets)
        return [each.problem.split()[0] for each in setting_differences(source, facts) if each.blocks]

    modes = ",".join(reversed(facts.variables["sql_mode"].split(",")))
    assert in_the_way(time_zone="Another/Name", sql_mode=modes, wait_timeout="1") == []
    assert in_the_way(sql_mode="") == ["sql_mode"]
    assert in_the_way((345,) * len(facts.utc_offsets)) == ["time_zone"]
    for name in ("SYSTEM", "Another/Name"):
        assert in_the_way((345, *facts.utc_offsets[1:]), time_zone=name) == ["time_zone"]


async def test_what_no_variable_shows_is_named_and_a_late_remedy_works(monkeypatch):
    arguments = ["--skip-character-set-client-handshake", "--plugin-load-add=locales"]
    arguments += ["--innodb-ft-min-token-size=2", "--innodb-ft-server-stopword-table=d/stop"]
    with ScratchMariaDB(arguments=managed_arguments(ServerOptions())) as cluster:
        with monkeypatch.context() as patch:
            patch.setenv("TZ", "UTC0DST,M3.5.0,M10.5.0")
            with source_server(*arguments) as source:
                source.execute("CREATE FUNCTION ed25519_password RETURNS STRING SONAME 'auth_ed25519.so'")
                findings = await check(as_source(source), [], PlainTarget(cluster))
        text = "\n".join(f"{each.problem}: {each.remedy}" for each in findings)
        assert "time_zone is that of its machine" in text
        assert {arguments[0], "--plugin-load-add=locales.so"} <= set(options_in(text))
        cluster.execute(
            *re.findall("CREATE FUNCTION .*", text),
            "DO ed25519_password('')",
            "CREATE DATABASE d",
            "CREATE TABLE d.stop (value VARCHAR(9)) SELECT 'doctor' AS value",
            "CREATE TABLE d.t (s TEXT, FULLTEXT (s))",
            "INSERT INTO d.t VALUES ('tv'), ('who'), ('doctor')",
        )
        cluster.restart(*options_in(text))
        rebuild = re.findall(r"ALTER TABLE \.\.\.[^.\n]*", text)[0].replace("...", "d.t")
        search = "SELECT s FROM d.t WHERE MATCH (s) AGAINST ('tv who doctor' IN BOOLEAN MODE) ORDER BY s"
        assert cluster.execute(rebuild, search) == (("tv",), ("who",))
