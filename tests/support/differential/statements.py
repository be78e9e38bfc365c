"""Programs are made of these statements.

The generator fills in `t` and `u` (tables that change), `r` (any table), `k` (a key that exists), `new` (one
that may not), `n` (a value), `c` (an alias), `s` (a savepoint) and an isolation level. " | " separates the
statements of one step.

Rows are deleted only from tables that are never locked by key: which gap a lock covers would depend on purge.
"""

PROBE = "DO @@GLOBAL.port"
"""This statement needs the session's connection to the leader, and neither uses nor changes its state."""
NO_WAITS = "SET lock_wait_timeout = 0, innodb_lock_wait_timeout = 0"
LEVELS = ("SERIALIZABLE", "SERIALIZABLE", "READ COMMITTED", "REPEATABLE READ", "READ UNCOMMITTED")

READS = (
    *["SELECT n AS {c} FROM {t} WHERE id = {k}", "SELECT id, n AS {c} FROM {t} ORDER BY id"] * 3,
    "SELECT SUM(n) AS {c} FROM {r}",
    "SELECT COUNT(*) AS {c} FROM {t} x, {r} y",
    "SELECT x.*, y.n AS {c} FROM {t} x JOIN {u} y USING (id) ORDER BY id",
    "SELECT (SELECT MAX(n) FROM {r}) AS {c} FROM {t} WHERE id = {k}",
    "SELECT n AS {c} FROM {t} UNION SELECT n FROM {r} ORDER BY 1",
    "SELECT n / 0 AS {c} FROM {t} WHERE id = {k}",
)
REPEATED_READS = (
    *["SELECT n AS seen FROM {t} WHERE id = {k}", "SELECT id, n AS seen FROM {t} ORDER BY id"] * 4,
    "SELECT n AS seen FROM nested WHERE id = {k}",
    "SELECT SUM(n) AS seen FROM replaced",
    "SELECT n / 0 AS seen FROM {t} | SHOW WARNINGS",
)
"""These reads have few digests, which the relay soon knows."""
EMPTY_READS = (
    "SELECT n AS {c} FROM {t} WHERE id = {new}",
    "SELECT n AS {c} FROM {t} LIMIT 0",
    "SELECT n AS {c} FROM {t} WHERE 1 = 0",
    "SELECT n AS {c} FROM {t} WHERE id IS NULL",
    "SELECT n AS {c} FROM {t} WHERE id > 2 AND id < 1",
    "SELECT IF(1, 1, (SELECT MAX(n) FROM {t})) AS {c}",
)
FAILING_READS = (
    "SELECT missing AS {c} FROM {t}",
    "SELECT 1 AS {c} FROM {t}, missing",
    "SELECT n AS {c} FROM a, b",
    "SELECT (SELECT n FROM {u}) AS {c} FROM {t}",
    "SELECT n AS {c} FROM {t} WHERE",
)
OTHER_READS = (
    "SELECT n AS {c} FROM {t} WHERE id = {k} FOR UPDATE",
    "SELECT n AS {c} FROM {t} WHERE id = {k} LOCK IN SHARE MODE",
    # With a timeout of 0 MariaDB loses the transaction's earlier changes (differences.md).
    "SET STATEMENT innodb_lock_wait_timeout = 1 FOR "
    "SELECT id AS {c} FROM {t} ORDER BY id FOR UPDATE SKIP LOCKED",
    "WITH w AS (SELECT n FROM {t}) SELECT SUM(n) AS {c} FROM w",
    "SELECT twice(n) AS {c} FROM {t} WHERE id = {k}",
    "SELECT SQL_CALC_FOUND_ROWS n AS {c} FROM {t} ORDER BY id LIMIT 1 | SELECT FOUND_ROWS()",
    "SELECT n / 0 AS {c} FROM {t} | SHOW WARNINGS",
    "SELECT missing AS {c} FROM {t} | SHOW ERRORS",
    "SET STATEMENT sql_select_limit = 1 FOR SELECT n AS {c} FROM {t} ORDER BY id",
)
VIEW_READS = (
    "SELECT n AS {c} FROM nested WHERE id = {k}",
    "WITH w AS (SELECT n FROM viewed) SELECT SUM(n) AS {c} FROM w",
    "SELECT id AS {c} FROM mine ORDER BY id",
    "SET @v = {n} | SELECT n AS {c} FROM all_mine",
    "SET @v = {n} | WITH w AS (SELECT n FROM mine) SELECT SUM(n) AS {c} FROM w",
    *["SET @v = {n} | SELECT SUM(n) AS {c} FROM replaced"] * 2,
)
VIEW_DDL = (
    "CREATE OR REPLACE VIEW replaced AS SELECT n FROM mine",
    "ALTER VIEW replaced AS SELECT n FROM {t}",
)
LIMITED_READS = (
    "SET STATEMENT max_statement_time = 99 FOR SELECT n AS {c} FROM {t} WHERE id = {k}",
    "SET STATEMENT sql_select_limit = {k} FOR SELECT n AS {c} FROM {t} ORDER BY id",
    "SELECT IS_FREE_LOCK('free') AS {c}",
)
WITHOUT_ROWS = (
    "SELECT 1 AS {c}",
    "SELECT 1 AS {c} FROM DUAL",
    "SELECT @@in_transaction, @@autocommit",
    "SELECT @@tx_isolation",
    "SHOW COLUMNS FROM {t}",
    "DO 1",
    "DO 1 / 0 | SELECT @@warning_count",
    "SET sql_select_limit = 1{k}, @v = {n}",
    "SET SESSION TRANSACTION ISOLATION LEVEL {level}",
    "SET TRANSACTION READ WRITE",
    "SET missing = 1",
    "SELECT COUNT(*) AS {c} FROM seq_1_to_3",
    "SELECT COUNT(*) AS {c} FROM information_schema.engines WHERE engine = 'InnoDB'",
    "SET time_zone = '+0{k}:00'",
    "SELECT FROM_UNIXTIME(86400) AS {c}",
    "COM_PING",
)
UPDATE = "UPDATE {t} SET n = n + {n} WHERE id = {k}"
WRITES = (
    *[UPDATE] * 4,
    "UPDATE {t} AS {c} SET n = {n} WHERE id = {k} | SELECT ROW_COUNT()",
    "UPDATE {t} SET n = n + 1",
    "INSERT INTO {t} (id, n) VALUES ({new}, {n})",
    "INSERT INTO {t} (id, n) VALUES ({k}, 0) ON DUPLICATE KEY UPDATE n = {n}",
    "INSERT IGNORE INTO {t} (id, n) VALUES ({k}, {n}), ({new}, {n})",
    "INSERT INTO {t} (id, n) VALUES ({new}, {n}), ({k}, {n})",
    "UPDATE {t} SET n = 'text' WHERE id = {k}",
    "DELETE FROM parent WHERE id + 0 = {k}",
)
NON_TRANSACTIONAL = "UPDATE myisam SET n = n + {n} WHERE id = {k}"
GENERATED_IDS = (
    "INSERT INTO ticket (n) VALUES ({n})",
    "INSERT INTO ticket (n) VALUES ({n}), ({n}) RETURNING id",
    "INSERT INTO ticket (n) VALUES ({n}) | UPDATE {t} SET n = LAST_INSERT_ID() WHERE id = {k}",
    "INSERT INTO ticket (n) VALUES ({n}) | SELECT LAST_INSERT_ID() INTO @v",
    "INSERT INTO line (n) VALUES ({n})",
    *["SET @due = 0 | INSERT INTO line (n) VALUES ({n}), (4) | UPDATE {t} SET n = @due WHERE id = {k}"] * 3,
    "SELECT LAST_INSERT_ID()",
    "INSERT INTO ticket (n) VALUES ({n}) | SELECT n AS {c} FROM inserted",
)
VARIABLES = (
    "SET @v = {n}",
    "SET @v = IFNULL(@v, 0) + 1",
    "SET @w = (SELECT n FROM {t} WHERE id = {k})",
    "SELECT n INTO @v FROM {t} WHERE id = {k}",
    "SELECT @w := n AS {c} FROM {t} WHERE id = {k}",
    "SELECT twice({n}) INTO @w",
    "SELECT @v, @w",
    "UPDATE {t} SET n = @v WHERE id = {k}",
    "UPDATE {t} SET n = (@w := n + 1) WHERE id = {k}",
)
SIGN_IN = "SELECT sign_in({n}) AS {c}"
SIDE_EFFECTS = (
    SIGN_IN,
    "UPDATE {t} SET n = @editor WHERE id = {k}",
    "UPDATE {t} SET n = editor() WHERE id = {k}",
    "SELECT bump() AS {c}",
    "SELECT updated_at AS {c} FROM bumping",
    "UPDATE line SET n = n + 1 WHERE id = {k}",
    "CALL pay({k})",
    "CALL move({k})",
    "CALL move({k})",
    "BEGIN NOT ATOMIC SAVEPOINT q; UPDATE {t} SET n = {n} WHERE id = {k}; END",
    "SET @v = bump()",
)
SERVER_STATE = (
    "SELECT GET_LOCK('job$', 0)",
    "SELECT @w := GET_LOCK('job$', 0)",
    "SELECT RELEASE_LOCK('job$')",
    "CREATE TEMPORARY TABLE IF NOT EXISTS qualify (id INT, n INT)",
)
SAVEPOINTS = ("SAVEPOINT {s}", "SAVEPOINT {s}", "ROLLBACK TO {s}", "ROLLBACK TO {s}", "RELEASE SAVEPOINT {s}")
LOCK_TABLE = "LOCK TABLES {r} WRITE | UNLOCK TABLES"
TABLE_LOCKS = (
    "LOCK TABLES {t} WRITE",
    "LOCK TABLES a WRITE, b WRITE",
    "LOCK TABLES a READ, b WRITE",
    "LOCK TABLES viewed WRITE",
    "SET autocommit = 0 | LOCK TABLES {t} WRITE",
)
"""A session keeps these locks while others act."""
UNLOCKS = ("UNLOCK TABLES", "COMMIT | UNLOCK TABLES", "BEGIN | COMMIT", f"COM_RESET_CONNECTION | {NO_WAITS}")
REBUILD = "ALTER TABLE {r} FORCE"
REACTIONS = ("UPDATE {r} SET n = n + 1", "SELECT SUM(n) FROM {r} FOR UPDATE")
DDL = (
    LOCK_TABLE,
    "LOCK TABLES {t} WRITE | UNLOCK TABLES",
    "ALTER TABLE {t} ADD more INT DEFAULT 7",
    "ALTER TABLE {t} FORCE",
    "TRUNCATE {odd}",
    "DROP TABLE missing",
)

ISOLATION = (
    *["SET TRANSACTION ISOLATION LEVEL {level}"] * 3,
    "SET SESSION TRANSACTION ISOLATION LEVEL {level}",
    "SET @@tx_isolation = '{dashed}'",
    "SET tx_isolation = '{dashed}'",
    "SET @@session.tx_isolation = CONCAT('{dashed}')",
    "/*!40000 SET TRANSACTION ISOLATION LEVEL {level} */",
    "CALL next_serializable()",
    "CALL run('SET SESSION TRANSACTION ISOLATION LEVEL {level}')",
    "CALL run_and_fail('SET TRANSACTION ISOLATION LEVEL {level}')",
    "EXECUTE IMMEDIATE 'SET TRANSACTION ISOLATION LEVEL {level}'",
    "SET TRANSACTION READ ONLY",
    "SET @@tx_read_only = 1",
    "SET TRANSACTION ISOLATION LEVEL {level}; DO 1",
    "SET TRANSACTION ISOLATION LEVEL {level} | ROLLBACK",
    "CALL run_and_fail('SET SESSION TRANSACTION ISOLATION LEVEL {level}')",
)
SPLIT_CHARACTERISTICS = (
    "SET TRANSACTION ISOLATION LEVEL READ COMMITTED",
    "SET TRANSACTION ISOLATION LEVEL REPEATABLE READ, READ ONLY",
    "SET SESSION TRANSACTION ISOLATION LEVEL READ COMMITTED",
)
PLAIN_BEGINS = (*["BEGIN", "SET autocommit = 0"] * 3, "SET autocommit = 0 | SAVEPOINT p")
BEGINS = (
    *PLAIN_BEGINS * 3,
    "START TRANSACTION",
    "START TRANSACTION READ WRITE",
    "START TRANSACTION WITH CONSISTENT SNAPSHOT",
    "ROLLBACK AND CHAIN",
    "CALL run('START TRANSACTION')",
    "CALL run_and_fail('START TRANSACTION')",
    "EXECUTE IMMEDIATE 'SET autocommit = 0'",
    "SET autocommit = 1 - 1",
    "CALL run_and_fail('SET autocommit = 0')",
    "SET STATEMENT max_statement_time = 99 FOR START TRANSACTION",
    "BEGIN; SELECT n FROM {t} WHERE id = {k}",
    "SELECT n / 0 AS {c} FROM {t} | COMMIT | BEGIN | SHOW WARNINGS",
    "SELECT n / 0 AS {c} FROM {t} | COMMIT | BEGIN | SELECT @@warning_count",
    "SELECT n / 0 AS {c} FROM {t} | SET autocommit = 0 | SHOW COUNT(*) WARNINGS",
)
ENDS = (
    *["COMMIT"] * 5,
    *["ROLLBACK", "COMMIT | SET autocommit = 1"] * 2,
    "SET autocommit = 1",
    "COMMIT AND CHAIN",
    "ROLLBACK AND CHAIN",
    "SET completion_type = CHAIN | COMMIT | SET completion_type = NO_CHAIN",
    "BEGIN",
    "SELECT n / 0 AS {c} FROM {t} | COMMIT | SHOW WARNINGS",
    "COMMIT; SELECT missing",
    "CALL run('COMMIT')",
    "CALL move_alone({k})",
    "CALL run_and_fail('COMMIT')",
    f"COM_RESET_CONNECTION | {NO_WAITS}",
)
BACK_TO_DEFAULTS = "COMMIT | SET autocommit = 1 | SET SESSION TRANSACTION ISOLATION LEVEL REPEATABLE READ"
READ_ONLY_BEGINS = ("START TRANSACTION READ ONLY", "START TRANSACTION READ ONLY, WITH CONSISTENT SNAPSHOT")
XA_BEGIN = "COMMIT | XA START {xid}"
XA_ROLLBACK = "XA END {xid} | XA ROLLBACK {xid}"
XA_ENDS = (
    "XA END {xid} | XA COMMIT {xid} ONE PHASE | XA ROLLBACK {xid}",
    "XA END {xid} | XA PREPARE {xid} | XA COMMIT {xid} | XA ROLLBACK {xid}",
    "XA END {xid} | XA PREPARE {xid} | XA ROLLBACK {xid}",
    XA_ROLLBACK,
)
"""After error 1020 only XA ROLLBACK ends the transaction."""


def xid_of(session: int) -> str:
    """Return the id of a session's XA transactions."""
    return f"'x$_{session}'"
