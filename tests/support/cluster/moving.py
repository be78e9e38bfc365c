"""An operator's steps of a move into a cluster, and an application that writes meanwhile."""

import itertools
import re
import threading
import time
from contextlib import suppress

import pymysql

from tests.support.cluster.commands import config_of, wolfscale
from tests.support.waiting import TIMEOUT, until

SHOP = (
    "CREATE DATABASE shop",
    "CREATE TABLE shop.orders (id BIGINT PRIMARY KEY, price FLOAT, n INT DEFAULT 0, "
    "at TIMESTAMP(6), pad BLOB)",
    "CREATE TABLE shop.items (id BIGINT PRIMARY KEY, "
    "FOREIGN KEY (id) REFERENCES shop.orders (id) ON DELETE CASCADE)",
    "CREATE TABLE shop.notes (id BIGINT)",
    "CREATE USER shopper IDENTIFIED BY 'shop'",
    "GRANT ALL ON shop.* TO shopper",
    "CREATE DEFINER=shopper TRIGGER shop.noted AFTER INSERT ON shop.items FOR EACH ROW "
    "INSERT INTO shop.notes VALUES (NEW.id)",
    "CREATE DEFINER=shopper PROCEDURE shop.buy(k BIGINT) BEGIN START TRANSACTION; "
    "INSERT INTO orders (id, price, at) VALUES (k, RAND(), NOW(6)); INSERT INTO items VALUES (k); "
    "UPDATE orders SET n = n + 1 WHERE id = k + 10; DELETE FROM orders WHERE id = k + 30 AND k % 7 = 0; "
    "COMMIT; END",
)


def shopper(port):
    return pymysql.connect(
        host="127.0.0.1", port=port, user="shopper", password="shop", database="shop", autocommit=True
    )


class Shoppers:
    """One writer for each port, which reconnects after an error; `last_write` is a monotonic time."""

    def __init__(self, *ports):
        self.last_write = 0.0
        self.orders = 0
        self._over = threading.Event()
        self._threads = [threading.Thread(target=self._buy, args=each) for each in enumerate(ports, 1)]

    def _buy(self, first, port):
        keys = itertools.count(-first, -10)
        while not self._over.wait(0.01):
            with suppress(pymysql.Error), shopper(port) as connection, connection.cursor() as cursor:
                while not self._over.wait(0.01):
                    cursor.execute("CALL buy(%s)", (next(keys),))
                    self.last_write, self.orders = time.monotonic(), self.orders + 1

    def __enter__(self):
        for thread in self._threads:
            thread.start()
        return self

    def __exit__(self, *_):
        self._over.set()
        for thread in self._threads:
            thread.join()


async def run_import(cluster, number, *arguments):
    """Run a command of `wolfscale import`; its exit code and all that it wrote."""
    code, output, errors = await wolfscale("import", *arguments, *config_of(cluster, number))
    return code, output.decode() + errors


async def wait_ready(cluster, number, seconds=TIMEOUT):
    """Wait until `status` exits with 0; the command costs more than HTTP, which is asked first."""
    said = ""

    async def is_ready():
        nonlocal said
        said = shown = (await cluster.status_of(number)).importing
        if shown is None or shown.compared_seconds_ago is None or shown.lag_seconds > 3:
            return False
        code, said = await run_import(cluster, number, "status")
        return code == 0

    await until(is_ready, lambda: said, seconds=seconds, every=0.1)
    return said


async def replace_leader(cluster):
    """Kill the leader, and start it again once another leads."""
    leader = await cluster.wait_writable()
    cluster.kill(leader)
    await cluster.wait_writable(other_than=leader)
    cluster.launch(leader)
    await cluster.wait_serving(leader)


async def take_way_back(cluster, number, said, password_file, execute):
    """Do what `finish` has printed, with `execute` for the old server."""
    said = said.partition("the way back:")[2]
    [command] = re.findall(r"(?m)^    wolfscale (.*)$", said)
    options = "--password-file", str(password_file), *config_of(cluster, number)
    code, _, errors = await wolfscale(*command.split(), *options)
    assert code == 0, errors
    password = pymysql.converters.escape_string(password_file.read_text())
    for statement in re.findall(r"(?m)^    (.*);$", said):
        execute(statement.replace("THE PASSWORD", password))
