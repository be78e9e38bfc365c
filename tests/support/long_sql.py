"""Each kind of long SQL, generated with any number of terms. It runs in a database with the table `t`."""

from dataclasses import dataclass


@dataclass(frozen=True)
class LongSql:
    """The SQL is a head, the terms with their numbers for `{0}` and a separator between them, and a tail."""

    head: str
    term: str
    separator: str = ", "
    tail: str = ""

    def of(self, terms: int, spaces: int = 0) -> str:
        """Return the SQL with so many terms of one length; spaces make it long without more tokens."""
        body = (self.separator + " " * spaces).join(self.term.format(10_000 + n) for n in range(terms))
        return self.head + body + self.tail


_INSERT, _ROW = "INSERT INTO t (v) VALUES ", "('the town of number {0}')"
_SELECT, _PAIR = "SELECT 1 FROM t WHERE ", "(id = {0} AND v = 'the town')"
_WHEN = "WHEN id = {0} THEN 'the town'"
_UPDATE = "UPDATE t SET v = 'the town' WHERE id = {0}"
_PROCEDURE = "CREATE OR REPLACE PROCEDURE p() BEGIN "
_TIMEOUT = "SET STATEMENT max_statement_time=600 FOR "

STATEMENTS = {
    "rows": LongSql(_INSERT, _ROW),
    "rows with a timeout": LongSql(_TIMEOUT + _INSERT, _ROW),
    "rows with a computed setting": LongSql("SET STATEMENT max_statement_time=(600) FOR " + _INSERT, _ROW),
    "rows with an option": LongSql("INSERT /*! IGNORE */ INTO t (v) VALUES ", _ROW),
    "rows in an executable comment": LongSql("/*! " + _INSERT, _ROW, tail=" /* end */ */"),
    "rows with variables": LongSql(_INSERT, "(CONCAT('the town', @number_{0}))"),
    "rows with ids": LongSql(_INSERT, "(CONCAT(wolfscale_id(), ' of {0}'))"),
    "rows with counts": LongSql(_INSERT, "(CONCAT(ROW_COUNT(), ' of {0}'))"),
    "update with cases": LongSql("UPDATE t SET v = CASE ", _WHEN, " ", " END WHERE id = 0"),
    "list": LongSql(_SELECT + "v IN (", "'the town of number {0}'", tail=")"),
    "conditions": LongSql(_SELECT, _PAIR, " OR "),
    "conditions with a timeout": LongSql(_TIMEOUT + _SELECT, _PAIR, " OR "),
    "cases": LongSql("SELECT CASE ", _WHEN, " ", " END FROM t"),
    "union": LongSql("SELECT COUNT(*) FROM (", "SELECT 'the town of {0}' AS v", " UNION ALL ", ") AS u"),
    "session ids": LongSql("SELECT CONCAT(", "CONNECTION_ID(), 'of {0}'", tail=")"),
    "comments": LongSql("SELECT ", "/* the town of number {0} */", " ", " 1"),
    "plan": LongSql("EXPLAIN " + _SELECT, _PAIR, " OR "),
    "do": LongSql("DO ", "LENGTH('the town of {0}')"),
    "variable": LongSql("SET @a = CONCAT(", "'the town of number {0}'", tail=")"),
    "variables": LongSql("SET ", "@number_{0} = 'the town of it'"),
    "setting": LongSql("SET unique_checks = 0, @@sql_mode = '', @a = CONCAT(", "'the town of {0}'", tail=")"),
    "dynamic SQL": LongSql('EXECUTE IMMEDIATE "' + _INSERT, _ROW, tail='"'),
    "named statement": LongSql('PREPARE s FROM "' + _SELECT, _PAIR, " OR ", '"'),
    "expression": LongSql("PREPARE s FROM CONCAT('DO 1', ", "', \"the town of {0}\"'", tail=")"),
    "block": LongSql("BEGIN NOT ATOMIC " + _INSERT, _ROW, tail="; END"),
    "temporary table": LongSql("CREATE OR REPLACE TEMPORARY TABLE x SELECT v FROM t WHERE ", _PAIR, " OR "),
}
SEVERAL = {
    "updates": LongSql("", _UPDATE, "; "),
    "transaction": LongSql("BEGIN; ", _UPDATE, "; ", "; COMMIT"),
    "other statements": LongSql("", "DO LENGTH('the town of {0}')", "; "),
    "dump": LongSql("/*!40014 SET UNIQUE_CHECKS=0 */; " + _INSERT, _ROW, tail="; /*!40101 SET @a=1 */"),
}
DDL = {
    "table": LongSql("CREATE TABLE IF NOT EXISTS t (", "the_column_of_number_{0} TINYINT", tail=")"),
    "enumeration": LongSql("CREATE TABLE IF NOT EXISTS t (e ENUM(", "'the town of number {0}'", tail="))"),
    "table from a query": LongSql("CREATE OR REPLACE TABLE u SELECT v FROM t WHERE ", _PAIR, " OR "),
    "alteration": LongSql("ALTER TABLE t ", "DROP IF EXISTS the_column_{0}"),
    "drop": LongSql("DROP TABLE IF EXISTS ", "the_table_of_number_{0}"),
    "view": LongSql("CREATE OR REPLACE VIEW w AS " + _SELECT, _PAIR, " OR "),
    "procedure with rows": LongSql(_PROCEDURE + _INSERT, _ROW, tail="; END"),
    "procedure with statements": LongSql(
        _PROCEDURE, "IF @a = {0} THEN SET @b = 'the town'; END IF;", " ", " END"
    ),
    "function with cases": LongSql(
        "CREATE OR REPLACE DEFINER = app FUNCTION f(id INT) RETURNS TEXT RETURN CASE ", _WHEN, " ", " END"
    ),
    "accounts": LongSql("DROP USER IF EXISTS ", "the_user_of_number_{0}@localhost"),
    "grant": LongSql("GRANT SELECT (", "/* the column of {0} */ id, v", tail=") ON t TO nopassword"),
}
