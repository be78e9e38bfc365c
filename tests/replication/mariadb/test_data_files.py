"""New data replaces all of MariaDB's files in a data directory and no others, even if it is interrupted."""

import itertools
from contextlib import suppress
from pathlib import Path

import pytest

from wolfscale.replication.mariadb.data_files import move_entries, remove_data

LOGS = (
    *("server_audit.log", "server_audit.log.1", "server_audit.log.09", "sql_errors.log", "sql_errors.log.3"),
    *("db1.log", "db1-slow.log", "db1.err", "db1.err-old", "audit", "audit.log-20270101.gz", "keys.enc"),
    *("logs/audit.log", "logs/audit.CSV", "logs/audit.BAK", "logs/old/audit.log.1", ".logs/general"),
    *("shop/t.log", "mysql/slow.log", "lost+found/#12"),
    *(f"mysql/general_log.{suffix}" for suffix in ("frm", "CSV", "CSM")),
)
STALE = (
    *("ibdata1", "ibdata2", "ib_logfile0", "ibtmp1", "undo003", "aria_log.00000007", "aria_log_control"),
    *("ib_buffer_pool", "ddl_recovery.log", "ddl_recovery-backup.log", "ddl.log", "tc.log", "master.info"),
    *("binlog-cluster.000001", "binlog-cluster.index", "relay-wolfscale.000002", "mysql_upgrade_info"),
    *("named_by_option", "#rocksdb/000001.sst", "redo/ib_logfile0", "blank/db.opt"),
    *("shop/db.opt", "shop/t.frm", "shop/t#P#p0.ibd", "shop/t.par", "shop/t.TRG~", "shop/#sql-alter-1.ibd"),
    *("shop/c.frm", "shop/c.CSV", "shop/c.CSM", "shop/m.MYD", "shop/m.MYI", "shop/a.ARZ", "shop/tmp1.BAK"),
    *("gone/db.opt", "gone/t.frm", "gone/t.CSV", "mysql/db.MAD", "mysql/db.frm", "dropped/t.frm"),
)
NEW = (
    "ibdata1",
    "named_by_option",
    "shop/db.opt",
    "shop/n.frm",
    "mysql/db.frm",
    "mysql/slow_log.frm",
    "crm/t.frm",
)
UNWANTED = ("mysql/general_log.frm", "mysql/general_log.MYD", "mysql/general_log.MYI", "logs/db.opt")
IN_THE_WAY = {"dropped/notes.log": "dropped.kept-1/notes.log", "crm": "crm.kept-1"}


class _KilledError(Exception):
    pass


def fill(directory: Path, names: tuple[str, ...], text: str) -> None:
    for name in names:
        (directory / name).parent.mkdir(parents=True, exist_ok=True)
        (directory / name).write_text("" if name in {"blank/db.opt", "logs/db.opt"} else text)


def test_swap_that_is_killed_at_any_step_ends_with_the_new_data_and_all_logs(tmp_path, monkeypatch) -> None:
    left = 0

    def counted(call):
        def step(*arguments, **options):
            nonlocal left
            left -= 1
            if left == 0:
                raise _KilledError
            return call(*arguments, **options)

        return step

    for name in ("unlink", "rename", "rmdir"):
        monkeypatch.setattr(Path, name, counted(getattr(Path, name)))
    monkeypatch.setattr("os.fsync", lambda _: None)
    expected = dict.fromkeys((*LOGS, *IN_THE_WAY.values()), "own") | dict.fromkeys(NEW, "new")
    for steps in itertools.count(1):
        directory, left = tmp_path / str(steps), steps
        new = directory / "#new"
        fill(directory, (*LOGS, *IN_THE_WAY), "own")
        fill(directory, STALE, "stale")
        fill(new, NEW + UNWANTED, "new")
        for call, arguments in ((remove_data, (directory, new)), (move_entries, (new, directory))):
            with suppress(_KilledError):
                call(*arguments)
                continue
            call(*arguments)
        files = (path for path in directory.rglob("*") if path.is_file())
        assert {str(path.relative_to(directory)): path.read_text() for path in files} == expected, steps
        assert all(any(path.iterdir()) for path in directory.iterdir() if path.is_dir()), steps
        if left > 0:
            break
    assert steps > len(STALE)


@pytest.mark.parametrize(("inside", "stays"), [("audit.log", True), ("t.frm", False)])
def test_link_to_logs_stays_and_one_to_a_database_goes(tmp_path: Path, inside: str, stays: bool) -> None:
    directory, elsewhere = tmp_path / "data", tmp_path / "elsewhere"
    fill(elsewhere, (inside,), "own")
    fill(directory / "#new", ("ibdata1", "logs/db.opt"), "new")
    (directory / "logs").symlink_to(elsewhere)
    remove_data(directory, directory / "#new")
    move_entries(directory / "#new", directory)
    assert (directory / "logs").is_symlink() == stays
    assert [path.name for path in elsewhere.iterdir()] == [inside]


def test_rows_of_a_log_table_without_a_definition_are_renamed(tmp_path: Path) -> None:
    fill(tmp_path, ("mysql/db.frm", "mysql/slow_log.CSV"), "own")
    fill(tmp_path / "#new", ("mysql/slow_log.frm", "mysql/slow_log.CSV"), "new")
    remove_data(tmp_path, tmp_path / "#new")
    move_entries(tmp_path / "#new", tmp_path)
    assert (tmp_path / "mysql/slow_log.CSV.kept-1").read_text() == "own"
