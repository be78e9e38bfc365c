"""A generated application has a database, accounts, and probes of their behaviour."""

from tests.support.odd_sources.probes import PASSWORD, SUPERUSER, Probe
from tests.support.odd_sources.settings import ODDITIES

_COLUMNS = (
    "FLOAT DEFAULT 0.1",
    "BIT(5) DEFAULT b'101'",
    "VARCHAR(20) DEFAULT 'it''s \\\\ ü'",
    "VARCHAR(9) CHARSET utf8mb4 DEFAULT '🐺'",
    "VARBINARY(4) DEFAULT x'00ff80'",
    "ENUM('', 'ä', 'b,c') NOT NULL DEFAULT 'ä'",
    "TIMESTAMP NOT NULL DEFAULT '2001-02-03 04:05:06'",
    "TIMESTAMP NULL DEFAULT CURRENT_TIMESTAMP ON UPDATE CURRENT_TIMESTAMP",
    "DATETIME DEFAULT CURRENT_TIMESTAMP",
    "DATE DEFAULT '0000-00-00'",
    "INT DEFAULT (HOUR(at))",
    "INT INVISIBLE DEFAULT 4",
    "VARCHAR(40) AS (n / 7) VIRTUAL",
    "DECIMAL(30, 12) AS (n / 7) STORED",
    "INT AS (WEEK(at)) VIRTUAL",
    "INT AS (HOUR(at)) STORED",
)
_PROGRAM_SESSIONS = (
    "SET NAMES utf8mb4, sql_mode = ''",
    "SET NAMES utf8mb4 COLLATE utf8mb4_bin, sql_mode = 'ANSI'",
    "SET NAMES latin1, sql_mode = 'NO_BACKSLASH_ESCAPES,PIPES_AS_CONCAT'",
)
_TELLING = r"CONCAT_WS(' ', CURRENT_USER(), HEX('ü\\'), 1 || 0, 'a' = 'A')"
"""This expression shows the account and the settings with which a view or program runs."""
_NOW = "SET timestamp = 1790000000"
_SALE = "INSERT INTO sales (at, n) VALUES ('2026-03-01 23:30:00', 5)"
_WORK = (
    "SELECT * FROM sales ORDER BY id DESC LIMIT 3",
    "SELECT n FROM sales ORDER BY id LIMIT 1",
    "SELECT * FROM outer_view ORDER BY id LIMIT 1",
    "SELECT telling()",
    "CALL sell()",
    _SALE,
    "UPDATE sales SET n = n + 1 WHERE id = 3",
    "DELETE FROM tickets WHERE id = 1",
)
_PRIVILEGES = (
    *("SELECT ON {}.*", "INSERT, UPDATE ON {}.*", "EXECUTE ON {}.*", "ALL ON {}.*"),
    *("SELECT ON {}.sales", "SELECT (id, n), UPDATE (n) ON {}.sales", "SELECT ON {}.outer_view"),
    *("EXECUTE ON PROCEDURE {}.sell", "EXECUTE ON FUNCTION {}.telling", "DELETE, SELECT ON {}.tickets"),
)


class Application:
    """An application gives the statements for each stage of its move; all but the probes are root's."""

    def __init__(self, database, chance):
        self.database, self._chance = database, chance
        self.owner, self.role, self._inner, self._clerk, self._member, self._wide, self.certified = (
            f"{database[:4]}{kind}" for kind in ("owner", "staff", "base", "clerk", "member", "wide", "x509")
        )
        self._wide_grant = "SELECT ON " + chance.choice(["*.*", f"`{database[:3]}%`.*"])
        self._granted = []

    def installation(self):
        """Yield the statements that make the database and its accounts."""
        collation = self._chance.choice(["", "COLLATE latin1_german2_ci", "COLLATE utf8mb4_unicode_ci"])
        yield f"CREATE DATABASE {self.database} {collation}"
        yield f"USE {self.database}"
        # All applications share the analyst.
        for user in (self.owner, self._clerk, self._member, self._wide, self.certified, "analyst"):
            yield f"CREATE USER IF NOT EXISTS {user} IDENTIFIED BY '{PASSWORD}'"
        yield f"CREATE ROLE {self.role}, {self._inner}"
        yield f"GRANT {self._inner} TO {self.role}"
        yield f"GRANT {self.role} TO {self._member}"
        if self._chance.random() < 0.5:
            yield f"SET DEFAULT ROLE {self.role} FOR {self._member}"
        yield f"GRANT ALL ON {self.database}.* TO {self.owner} WITH GRANT OPTION"
        yield f"GRANT SELECT ON {self.database}.* TO {self._clerk}, analyst"
        yield f"GRANT SHOW VIEW ON {self.database}.* TO {self._inner}"
        yield f"GRANT SELECT ON {self.database}.* TO {self.certified} REQUIRE X509"
        yield f"GRANT {self._wide_grant} TO {self._wide}"
        yield from self._tables()
        yield from self._programs()
        yield from (self._grant()[0] for _ in range(6))

    def _tables(self):
        chance = self._chance
        columns = ", ".join(f"c{_COLUMNS.index(each)} {each}" for each in chance.sample(_COLUMNS, 9))
        yield (
            "CREATE TABLE sales (id INT AUTO_INCREMENT PRIMARY KEY, at TIMESTAMP NULL, n INT CHECK (n > 0), "
            f"day DATE AS (DATE(at)) {chance.choice(['VIRTUAL', 'STORED'])}, KEY (day), {columns})"
        )
        yield "INSERT sales (id, at, n) SELECT seq, '2026-03-01' + INTERVAL seq HOUR, seq FROM seq_1_to_60"
        yield "DELETE FROM sales WHERE n > 55"
        yield "CREATE TABLE items (id INT PRIMARY KEY REFERENCES sales (id) ON DELETE CASCADE)"
        yield "INSERT INTO items VALUES (7), (8), (9)"
        yield "CREATE TABLE texts (id INT PRIMARY KEY, body TEXT, FULLTEXT (body))"
        yield "INSERT INTO texts VALUES (1, 'large tv'), (2, 'doctor who'), (3, 'other')"
        yield f"CREATE TABLE tickets (id SERIAL) AUTO_INCREMENT = {chance.randint(1, 999)}"
        yield "CREATE TABLE audit (id INT AUTO_INCREMENT PRIMARY KEY, what TEXT)"
        # A sequence with a cache skips the cached values, as at a restart.
        yield f"CREATE SEQUENCE numbers INCREMENT {chance.choice([1, -3])} NOCACHE"

    def _programs(self):
        chance = self._chance

        def security():
            return f"SQL SECURITY {chance.choice(['DEFINER', 'DEFINER', 'INVOKER'])}"

        noting = f"INSERT INTO audit (what) VALUES ({_TELLING})"
        trigger = "TRIGGER {} BEFORE INSERT ON sales FOR EACH ROW {} SET NEW.n = NEW.n {}"
        yield f"CREATE {trigger.format('by_root', '', '+ 1')}"
        for definition in (
            f"FUNCTION telling() RETURNS TEXT DETERMINISTIC {security()} RETURN {_TELLING}",
            f"PROCEDURE sell() {security()} BEGIN {_SALE}; SELECT LAST_INSERT_ID(), {_TELLING} AS s; END",
            "PROCEDURE descend(n INT) IF n THEN CALL descend(n - 1); END IF",
            f"{security()} VIEW sold AS SELECT id, n, {_TELLING} AS s FROM sales "
            "WHERE n < 99 WITH CHECK OPTION",
            f"{security()} VIEW outer_view AS SELECT sold.*, telling() AS t FROM sold",
            trigger.format("doubled", f"{chance.choice(['PRECEDES', 'FOLLOWS'])} by_root", "* 2"),
            f"TRIGGER noted AFTER UPDATE ON sales FOR EACH ROW {noting}",
            f"EVENT idle ON SCHEDULE AT '2037-07-01 12:00' ON COMPLETION PRESERVE DISABLE DO {noting}",
        ):
            yield chance.choice(_PROGRAM_SESSIONS)
            yield f"CREATE DEFINER = {chance.choice(['root@localhost', self.owner])} {definition}"
        yield f"CREATE DEFINER = {self._inner} VIEW by_role AS SELECT id FROM sales"
        # The fence's ALTER EVENT changes the character set in which the body is read, so this one is ASCII.
        schedule = "EVERY 1 DAY STARTS '2037-01-01'"
        yield f"CREATE DEFINER = {self.owner} EVENT nightly ON SCHEDULE {schedule} DO CALL sell()"

    def _grant(self):
        """Return a random GRANT, and the user who may notice it."""
        grantee = self._chance.choice([self._clerk, self._member, self.role, self._inner, "analyst"])
        privilege = self._chance.choice(_PRIVILEGES)
        is_escaped = privilege.endswith("*") and grantee == self._member
        privilege = privilege.format("`{}`".format(self.database.replace("_", "\\_" if is_escaped else "_")))
        user = self._member if grantee in (self.role, self._inner) else grantee
        self._granted.append((f"REVOKE {privilege} FROM {grantee}", user))
        return f"GRANT {privilege} TO {grantee}", user

    def _revoke(self):
        return self._granted.pop(self._chance.randrange(len(self._granted)))

    def meanwhile(self):
        """Yield the statements that run while the cluster follows."""
        yield from (f"USE {self.database}", _SALE, "DO NEXTVAL(numbers)", "DELETE FROM sales WHERE id = 7")
        yield "UPDATE sales SET at = at + INTERVAL 13 HOUR WHERE id % 9 = 0"
        yield "INSERT INTO texts VALUES (4, 'who has a tv')"
        yield f"ALTER TABLE items ADD late {self._chance.choice(_COLUMNS[:10])}"
        yield from ("BEGIN", "INSERT INTO tickets VALUES (), ()", "ROLLBACK")
        yield from (self._revoke()[0], self._grant()[0])

    def fence(self):
        """Return what stops the writers: each object's name, a statement, and the one that undoes it."""
        account, event = f"ALTER USER {self.owner} ACCOUNT", f"ALTER DEFINER = {self.owner} EVENT"
        return [
            (self.owner, f"{account} LOCK", f"{account} UNLOCK"),
            ("nightly", *(f"{event} {self.database}.nightly {verb}" for verb in ("DISABLE", "ENABLE"))),
        ]

    def _probe(self, user, *statements, unless_named=""):
        return Probe(user, self.database, (_NOW, *statements), unless_named)

    def _work(self, user):
        role = [f"SET ROLE {self.role}"] * (user == self._member and self._chance.random() < 0.7)
        return Probe(user, None, (_NOW, *role, f"USE {self.database}", *self._chance.sample(_WORK, 5)))

    def probes(self):
        """Yield the probes in the order in which they must run."""
        yield from self._contents()
        for each in ODDITIES:
            yield self._probe(self.owner, *each.shown_by.split("; "), unless_named=each.name * each.is_narrow)
        for statement in (
            *_WORK,
            "SELECT NOW(), NEXTVAL(numbers)",
            "UPDATE sold SET n = 100 WHERE id = 4",
            "UPDATE sales SET n = 0 WHERE id = 4",
            "DELETE FROM sales WHERE id IN (8, 9, 23)",
            "INSERT INTO items (id) VALUES (8)",
        ):
            yield self._probe(self.owner, statement)
        yield from map(self._work, (self._clerk, self._member, "analyst", self._wide, self.certified))
        for _ in range(12):
            statement, user = self._chance.choice([self._grant, self._revoke][: len(self._granted) + 1])()
            yield self._probe(self._chance.choice([SUPERUSER, self.owner]), statement)
            yield self._work(user)
        for user, privilege in ((self._clerk, f"ALL ON {self.database}.*"), (self._member, self.role)):
            yield self._probe(SUPERUSER, f"REVOKE {privilege} FROM {user}")
            yield self._work(user)
        yield self._probe(SUPERUSER, f"REVOKE {self._wide_grant} FROM {self._wide}", unless_named=self._wide)
        yield self._probe(self._wide, _WORK[0], unless_named=self._wide)
        yield from self._contents()

    def _contents(self):
        for query in (
            *(f"SELECT * FROM {name}" for name in ("sales", "items", "audit", "tickets", "by_role")),
            *(f"SELECT id FROM sales FORCE INDEX (day) WHERE day = '2026-03-0{day}'" for day in (1, 2)),
            "SELECT event_name, definer, status, sql_mode, execute_at, starts, on_completion, "
            "event_definition FROM information_schema.events WHERE event_schema = DATABASE()",
        ):
            yield self._probe(self.owner, f"{query} ORDER BY 1 LIMIT 999")
