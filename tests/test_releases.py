"""The sources of a release are extracted once, whole, or not at all."""

import shutil
import subprocess
from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.support import releases

pytestmark = pytest.mark.skipif(not shutil.which("git"), reason="needs git")


@pytest.fixture(autouse=True)
def repository(tmp_path, monkeypatch):
    """Make a repository of one commit, which has the tag `old`."""
    (tmp_path / "src/wolfscale").mkdir(parents=True)
    (tmp_path / "src/wolfscale/__init__.py").write_text('__version__ = "0.0.7"\n')
    # Inside a hook of git, these would lead to the project's own repository.
    for name in ("GIT_DIR", "GIT_INDEX_FILE", "GIT_WORK_TREE"):
        monkeypatch.delenv(name, raising=False)
    monkeypatch.setenv("GIT_CONFIG_GLOBAL", "/dev/null")
    script = "git init -q && git add src && git -c user.name=a -c user.email=a@b commit -qm a && git tag old"
    subprocess.run(script, shell=True, cwd=tmp_path, check=True)
    monkeypatch.setattr(releases, "ROOT", tmp_path)
    monkeypatch.setattr(releases, "EXTRACTED", tmp_path / "build")
    return tmp_path


def test_release_that_several_ask_for_is_extracted_once_and_needs_no_history_then(repository):
    (repository / "build/old.new/src/left_by_an_interruption").mkdir(parents=True)
    with ThreadPoolExecutor() as pool:
        [source] = set(pool.map(releases.source_of, ["old"] * 4))
    assert [path.name for path in source.iterdir()] == ["wolfscale"]
    assert list(source.rglob("*.pyc"))
    shutil.rmtree(repository / ".git")
    assert releases.version_of("old") == "0.0.7"


def test_release_that_the_history_lacks_is_named_with_the_remedy():
    with pytest.raises(releases.MissingReleaseError, match=r"abcdef1 .*git fetch --unshallow"):
        releases.source_of("abcdef1")
