"""Only files of definitions are read and written, and damaged ones cause no crash."""

import pytest

from tests.support.mariadb import ScratchMariaDB
from tests.support.seeds import chance_from
from wolfscale.replication.mariadb.definition_files import DefinitionFiles, read_file, write_file


@pytest.mark.parametrize("path", ["../t.frm", "d/../t.frm", "d/t.ibd", "t.frm", "d/t.frm\n"])
def test_path_of_another_file_is_refused(tmp_path, path):
    with pytest.raises(PermissionError):
        read_file(tmp_path / "data", path)
    with pytest.raises(PermissionError):
        write_file(tmp_path / "data", path, b"x")


@pytest.mark.mariadb
def test_each_file_of_a_server_is_parsed_and_a_damaged_one_raises_nothing():
    with ScratchMariaDB() as server:
        server.execute(
            "CREATE TABLE sys.t (a FLOAT DEFAULT 0.5, b INT AS (a) STORED)",
            "CREATE TRIGGER sys.t BEFORE INSERT ON sys.t FOR EACH ROW DO 1",
        )
        originals = [path.read_bytes() for path in sorted(server.data_directory.glob("*/*.frm"))]
        triggers = read_file(server.data_directory, "sys/t.TRG")
    assert DefinitionFiles(triggers=triggers).trigger_bodies == (b"DO 1",)
    chance = chance_from(48)

    def damaged(data):
        changed = bytearray(data[: chance.choice([None, None, chance.randrange(1, len(data))])])
        for _ in range(chance.randrange(20)):
            changed[chance.randrange(len(changed))] = chance.randrange(256)
        return bytes(changed)

    for original in originals:
        whole = DefinitionFiles(frm=original)
        assert whole.is_view == (whole.table is None)
        for _ in range(40):
            files = DefinitionFiles(frm=damaged(original), triggers=damaged(triggers))
            hash((files.values, files.characters, files.trigger_bodies))
