"""The changelog's queries mend the grants that release 0.4.0 has imported."""

import os
import re
import subprocess
import sys

import pymysql
import pytest

from tests.importing.pair import running_pair
from tests.support.importing import PASSWORD, USER
from tests.support.releases import ROOT, source_of

pytestmark = pytest.mark.mariadb

OLD_IMPORT = """
import contextlib, sys, trio
from wolfscale.importing.accounts import copy_accounts, new_accounts
from wolfscale.importing.source import Source
from wolfscale.mysql.client import Connection

port, user, password, socket, *databases = sys.argv[1:]

class Target:
    async def connect(self):
        return await Connection.connect(user="root", socket_path=socket)

    def definition(self, *_):
        return contextlib.nullcontext()

async def main():
    source = await Source(host="127.0.0.1", port=int(port), user=user, password=password).connect()
    for database in databases:
        owned = await new_accounts(source, await Target().connect(), [database], reserved=())
        await copy_accounts(source, Target(), [database], owned=owned, reserved=())

trio.run(main)
"""


def follow(server, heading):
    """Run the query of a section, and then the statements that it prints; return these."""
    page = (ROOT / "CHANGELOG.md").read_text(encoding="utf-8")
    [query] = re.findall(rf"## {heading}.*?```sql(.*?)```\n", page, re.DOTALL)
    statements = [each for (line,) in server.execute(query) for each in line.split(";") if each]
    server.execute("DO 0", *statements)
    return statements


def test_queries_of_the_manual_give_the_grants_of_the_source():
    databases = ["shop_prod", "blog", "a_b"]
    with running_pair() as pair:
        for name in (*databases, "axb"):
            pair.on_both(f"CREATE DATABASE {name}", f"CREATE TABLE {name}.t (a INT)")
            pair.on_both(f"CREATE DEFINER = mysql@'10.0.0.1' VIEW {name}.v AS SELECT a FROM {name}.t")
        pair.old.execute(
            "GRANT ALL ON *.* TO mysql@'10.0.0.1' IDENTIFIED BY 'p'",
            "CREATE USER clerk, `o'x`, web, narrow",
            "CREATE ROLE staff",
            "GRANT SELECT ON shop_prod.* TO clerk, web, staff",
            "GRANT ALL ON shop_prod.* TO `o'x` WITH GRANT OPTION",
            "GRANT SELECT ON `a\\_b`.* TO narrow",
        )
        arguments = [str(pair.old.port), USER, PASSWORD, pair.new.socket_path, *databases]
        environment = os.environ | {"PYTHONPATH": str(source_of("e0a6d8be"))}
        subprocess.run([sys.executable, "-c", OLD_IMPORT, *arguments], env=environment, check=True)
        revoke = "REVOKE ALL ON shop_prod.* FROM clerk"
        pair.on_both("GRANT INSERT ON shop_prod.* TO clerk, web", revoke)
        with pytest.raises(pymysql.OperationalError, match="1356"):
            pair.new.execute("SELECT * FROM blog.v")

        assert follow(pair.new, "Grants on a database")
        assert "SHOW GRANTS FOR 'clerk'@'%'" in follow(pair.new, "A REVOKE")
        pair.new.execute(revoke)
        assert follow(pair.new, "Definers")

        theirs, ours = pair.on_both("SELECT * FROM mysql.db WHERE User <> 'mysql' ORDER BY User")
        assert ours == theirs
        assert pair.new.execute("SELECT * FROM blog.v") == ()
        assert follow(pair.new, "Grants on a database") == follow(pair.new, "Definers") == []
