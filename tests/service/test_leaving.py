"""The manual's commands make the leader's managed server a plain MariaDB, under systemd itself."""

import shlex

import pytest

from tests.docs.pages import code_blocks
from tests.service.machine import booted, needs_a_machine

pytestmark = [pytest.mark.cluster, needs_a_machine]

WOLFSCALE = ".venv/bin/wolfscale"
START_OTHER = f"""
install -D -m 0600 /dev/stdin /etc/wolfscale/secret <<<0123456789abcdef0123456789abcdef
cat >/srv/other.toml <<END
node = {{ id = "db0", data_dir = "/srv/other", bind_address = "127.0.0.1:7500" }}
cluster = {{ secret_file = "/etc/wolfscale/secret" }}
proxy = {{ bind_address = "127.0.0.1:3407" }}
api = {{ bind_address = "127.0.0.1:8180" }}
END
systemd-run --unit=other -p KillMode=mixed "$PWD/{WOLFSCALE}" start --bootstrap --config /srv/other.toml
"""
DEFINITIONS = """
CREATE DATABASE shop; USE shop;
CREATE TABLE orders (id SERIAL, item TEXT); INSERT INTO orders (item) VALUES ('größe'), ('b');
CREATE TABLE notes (a INT) ENGINE=Aria; INSERT INTO notes VALUES (7);
CREATE SEQUENCE numbers; CREATE TABLE drawn (a INT PRIMARY KEY DEFAULT NEXTVAL(numbers));
BEGIN; INSERT INTO drawn VALUES (); ROLLBACK; INSERT INTO drawn VALUES ();
CREATE DEFINER=wolfscale@localhost VIEW items AS SELECT item FROM orders;
CREATE TABLE ticks (id SERIAL);
CREATE EVENT tick ON SCHEDULE EVERY 1 SECOND DO INSERT INTO ticks VALUES ();
CREATE EVENT paused ON SCHEDULE EVERY 1 SECOND DISABLE DO DELETE FROM orders;
CREATE USER shop IDENTIFIED VIA ed25519 USING PASSWORD('correct-horse'); GRANT ALL ON shop.* TO shop;
SET GLOBAL event_scheduler = OFF
"""


def client(user: str, host: str, port: int, statements: str) -> str:
    login = f"--host={host} --port={port} --user={user} --password=correct-horse"
    return f"mariadb {login} --default-character-set=utf8mb4 -Ne {shlex.quote(statements)}"


def test_leader_becomes_a_writable_server_with_all_data_accounts_and_events() -> None:
    with booted() as machine:
        machine.shell(START_OTHER)
        machine.until(
            "the other node makes an account",
            f"echo correct-horse | {WOLFSCALE} account create boss --superuser --password-file -"
            " --config /srv/other.toml",
        )
        machine.shell(
            "./install_service.sh node --in-place -- --yes --id db1 --peer 127.0.0.1:7500"
            " --secret-file /etc/wolfscale/secret --set proxy.workers=1 --set database.buffer_pool_mb=64"
            " --set node.bind_address=127.0.0.1:7400"
        )
        machine.until("the node follows", f"{WOLFSCALE} status | grep -E 'db1 +follower +up +replica'")
        machine.shell(f"{WOLFSCALE} switch-over --to db1")
        machine.shell(client("boss", "127.0.0.1", 3407, DEFINITIONS))
        ticks = int(machine.shell(client("shop", "127.0.0.1", 3307, "SELECT COUNT(*) FROM shop.ticks")))

        commands = "".join(code_blocks("operations.md", "Leave WolfScale"))
        machine.shell(f"{commands}systemctl stop other")

        def plain(statements: str) -> str:
            return client("shop", "192.0.2.1", 3306, f"USE shop; {statements}")

        writes = "INSERT INTO orders (item) VALUES ('c'); INSERT INTO drawn VALUES (), ()"
        found = machine.shell(plain(f"{writes}; SELECT * FROM items; SELECT * FROM notes"))
        assert found.split() == ["größe", "b", "c", "7"]
        machine.until("the event runs", plain(f"SELECT COUNT(*) > {ticks + 1} FROM ticks") + " | grep 1")
        events = machine.shell(plain("SELECT event_name, status FROM information_schema.events ORDER BY 1"))
        assert events.split() == ["paused", "DISABLED", "tick", "ENABLED"]
        assert machine.shell("mariadb -Ne \"SHOW ALL SLAVES STATUS; SHOW DATABASES LIKE 'wolf%'\"") == ""
        locked = "SELECT user FROM mysql.global_priv WHERE JSON_EXTRACT(priv, '$.account_locked') = TRUE"
        assert {"wolfscale", "wolfscale_api"} <= set(machine.run("mariadb", "-Ne", locked).stdout.split())
