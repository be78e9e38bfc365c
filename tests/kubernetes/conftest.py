"""The chart's tests run only when somebody asks for them, and share one control plane."""

import shutil
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest

from tests.containers.container_engine import Engine
from tests.kubernetes.control_plane import ControlPlane
from tests.kubernetes.machines import Machines
from tests.kubernetes.private_network import private_network


def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    if "image" in config.option.markexpr and shutil.which("helm") and shutil.which("kube-apiserver"):
        return
    for item in items:
        if item.path.parent == Path(__file__).parent:
            item.add_marker(pytest.mark.skip(reason="only with `make kubernetes-test`"))


@pytest.fixture(scope="package")
def engine() -> Iterator[Engine]:
    with closing(Engine()) as engine:
        engine.build()
        yield engine


@pytest.fixture(scope="package")
def api(engine: Engine, tmp_path_factory: pytest.TempPathFactory) -> Iterator[ControlPlane]:
    """The control plane starts after the image's build, which needs the machine's network."""
    with private_network(), closing(ControlPlane(tmp_path_factory.mktemp("control-plane"))) as api:
        api.start()
        yield api


@pytest.fixture(scope="package")
def machines(
    api: ControlPlane, engine: Engine, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[Machines]:
    directory = tmp_path_factory.mktemp("pods")
    print(f"the pods' logs are in {directory}")
    with closing(Machines(api, engine, directory)) as machines:
        machines.start()
        yield machines
