"""Accounts that were read a moment ago prove a password, and nothing else."""

import pytest

from tests.support.proxy.pair import PASSWORD, Pair, cluster, rows
from wolfscale.mysql.auth import double_sha1, new_salt, scramble, sha1_of_password, stored_hash
from wolfscale.mysql.constants import NATIVE_PASSWORD
from wolfscale.proxy.cluster.accounts import Account, AuthResponse, Method
from wolfscale.proxy.login import recent_accounts
from wolfscale.proxy.login.recent_accounts import RecentAccounts

SALT = new_salt()
NATIVE = Method(NATIVE_PASSWORD, stored_hash(double_sha1(sha1_of_password(PASSWORD))))


def _auth_response(password: str = PASSWORD) -> AuthResponse:
    return AuthResponse(SALT, scramble(sha1_of_password(password), SALT))


def _recent(*methods: Method) -> RecentAccounts:
    recent = RecentAccounts()
    recent.note("app", [Account(user="app", host="%", methods=methods)])
    return recent


def test_right_password_of_a_known_name_is_proved() -> None:
    found = _recent(NATIVE).proven("app", _auth_response())
    assert found is not None
    assert found.sha1_password == sha1_of_password(PASSWORD)


def test_other_names_passwords_and_plugins_are_not() -> None:
    recent = _recent(NATIVE)
    signed = _auth_response()
    signed.plugin = "client_ed25519"
    assert [recent.proven("other", _auth_response()), recent.proven("app", _auth_response("wrong"))] == [
        None,
        None,
    ]
    assert recent.proven("app", signed) is None


def test_account_that_the_server_may_know_by_its_socket_is_read_each_time() -> None:
    assert _recent(NATIVE, Method("unix_socket", "")).proven("app", _auth_response()) is None


def test_old_accounts_prove_nothing(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(recent_accounts, "KEPT_SECONDS", -1.0)
    assert _recent(NATIVE).proven("app", _auth_response()) is None


@pytest.mark.mariadb
async def test_new_password_opens_and_the_old_one_does_not(servers: Pair) -> None:
    def log_in(password: str) -> None:
        with proxy.connect(user="moving", password=password) as connection:
            assert rows(connection, "UPDATE t SET v = v WHERE id = 1") == []

    async with cluster(servers) as proxy:
        for password in ("first", "second"):
            create = f"CREATE OR REPLACE USER moving@'%' IDENTIFIED BY '{password}'"
            servers.primary.execute(create, "GRANT ALL ON demo.* TO moving@'%'")
            servers.catch_up()
            for _ in range(2):
                await proxy.run(log_in, password)
        with pytest.raises(Exception, match="Access denied"):
            await proxy.run(log_in, "first")


def test_accounts_from_before_an_account_statement_prove_nothing() -> None:
    recent, accounts = _recent(NATIVE), [Account(user="app", host="%", methods=(NATIVE,))]
    recent.forget_before(7)
    recent.note("app", accounts, 6)
    assert recent.proven("app", _auth_response()) is None
    recent.note("app", accounts, 7)
    recent.forget_before(7)
    assert recent.proven("app", _auth_response()) is not None
