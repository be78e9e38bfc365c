"""Each program has a database with these tables and stored programs."""

ODD_TABLES = ("lateral", "qualify", "`from`", "`größe`")
_PLAIN = ("a", "b", "rate", "parent", *ODD_TABLES)
_COLUMNS = "id INT PRIMARY KEY, n INT"
_OPTIONS = "STATS_PERSISTENT = 0"
"""The thread that renews persistent statistics takes metadata locks at times of its own."""

TABLES = {
    **{name: [f"CREATE OR REPLACE TABLE {name} ({_COLUMNS}) {_OPTIONS}"] for name in _PLAIN},
    "child": [
        f"CREATE OR REPLACE TABLE child ({_COLUMNS}, "
        f"FOREIGN KEY (id) REFERENCES parent (id) ON DELETE CASCADE) {_OPTIONS}"
    ],
    "myisam": [f"CREATE OR REPLACE TABLE myisam ({_COLUMNS}) ENGINE = MyISAM"],
    "ticket": [f"CREATE OR REPLACE TABLE ticket (id INT AUTO_INCREMENT PRIMARY KEY, n INT) {_OPTIONS}"],
    "line": [
        f"CREATE OR REPLACE TABLE line (id INT AUTO_INCREMENT PRIMARY KEY, n INT) {_OPTIONS}",
        "CREATE TRIGGER add_up AFTER INSERT ON line FOR EACH ROW SET @due = IFNULL(@due, 0) + NEW.n",
        "CREATE TRIGGER count_up AFTER UPDATE ON line FOR EACH ROW UPDATE b SET n = n + 1 WHERE id = 3",
    ],
}
"""These statements create each table anew."""
ROWS = "(1, 10), (2, 20), (3, 30)"
REPLACED_VIEW = "CREATE OR REPLACE VIEW replaced AS SELECT n FROM b"
"""This statement restores the one view that programs redefine."""

PROGRAMS = (
    "CREATE FUNCTION twice(x INT) RETURNS INT DETERMINISTIC RETURN 2 * x",
    "CREATE FUNCTION sign_in(who INT) RETURNS INT NO SQL RETURN @editor := who",
    "CREATE FUNCTION editor() RETURNS INT NO SQL RETURN @editor",
    "CREATE FUNCTION bump() RETURNS INT DETERMINISTIC "
    "BEGIN UPDATE b SET n = n + 1 WHERE id = 2; RETURN 1; END",
    "CREATE VIEW viewed AS SELECT id, n FROM b",
    "CREATE VIEW nested AS SELECT id, a.n + viewed.n AS n FROM a JOIN viewed USING (id)",
    "CREATE FUNCTION chosen() RETURNS INT DETERMINISTIC NO SQL RETURN @v",
    "CREATE VIEW mine AS SELECT id, n FROM a WHERE id = IFNULL(chosen() % 3 + 1, id)",
    "CREATE VIEW all_mine AS SELECT SUM(n) AS n FROM mine",
    "CREATE VIEW inserted AS SELECT LAST_INSERT_ID() AS n",
    "CREATE VIEW bumping AS SELECT bump() AS updated_at",
    "CREATE PROCEDURE run(statement TEXT) EXECUTE IMMEDIATE statement",
    "CREATE PROCEDURE next_serializable() SET TRANSACTION ISOLATION LEVEL SERIALIZABLE",
    "CREATE PROCEDURE run_and_fail(statement TEXT) "
    "BEGIN EXECUTE IMMEDIATE statement; SIGNAL SQLSTATE '45000'; END",
    "CREATE PROCEDURE pay(k INT) "
    "BEGIN UPDATE a SET n = n + 1 WHERE id = k; SET @w = k; SELECT n FROM a WHERE id = k; END",
    "CREATE PROCEDURE move(k INT) "
    "BEGIN UPDATE a SET n = n - 1 WHERE id = k; SELECT twice(n) FROM viewed WHERE id = k; END",
    "CREATE PROCEDURE move_alone(k INT) BEGIN START TRANSACTION; CALL move(k); COMMIT; END",
)
