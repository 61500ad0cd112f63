"""Command-line options, test selection and cluster fixtures for the whole suite."""

from __future__ import annotations

import gc
import itertools
import os
import signal
from collections.abc import Iterator
from pathlib import Path

import pytest
from hypothesis import settings

from tests.harness.cluster import Cluster
from tests.harness.config_file import Settings
from tests.harness.needs import missing
from tests.harness.rings import Rings
from tests.harness.scheduling import Scheduling, WorkerLock, arrange
from tests.harness.selection import UNMATCHED, is_quick, mark_long, seed_of

GC_THRESHOLDS = 20_000, 10, 10
"""Garbage is collected rarely, because a simulated cluster keeps its records until they are checked."""


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--quick", action="store_true", help="run only the tests of `make quick`")
    parser.addoption("--all", action="store_true", help="also run the long tests (mark `more`)")
    parser.addoption("--seeds-below", type=int, help="skip cases whose parameter `seed` is this or higher")


def pytest_configure(config):
    gc.set_threshold(*GC_THRESHOLDS)
    # This profile is deterministic and has no deadline. With --hypothesis-profile=default, inputs are new.
    if not config.getoption("--hypothesis-profile"):
        settings.load_profile("ci")
    # A shell's background job ignores these signals, and the tests' processes would inherit that.
    for number in (signal.SIGINT, signal.SIGQUIT):
        if signal.getsignal(number) is signal.SIG_IGN:
            signal.signal(number, signal.default_int_handler)
    # An activated virtual environment would hide the stock corosync-* tools behind ours.
    folders = os.environ["PATH"].split(os.pathsep)
    os.environ["PATH"] = os.pathsep.join(each for each in folders if not Path(each, "../pyvenv.cfg").exists())
    if hasattr(config, "workerinput"):
        config.pluginmanager.register(WorkerLock(config))


def pytest_xdist_make_scheduler(config, log):
    return Scheduling(config, log) if config.getoption("dist") == "loadgroup" else None


def pytest_ignore_collect(collection_path, config):
    if config.getoption("--quick") and collection_path.match("test_*.py"):
        return not is_quick(str(collection_path.relative_to(config.rootpath))) or None
    return None


@pytest.hookimpl(tryfirst=True)
def pytest_collection_modifyitems(config, items):
    """Deselect the long tests unless they were asked for, and group the rest for the workers.

    This runs before pytest applies `-m`, so that `--all -m more` selects exactly the long tests.
    """
    unmatched = mark_long(items)
    if config.args_source is config.ArgsSource.TESTPATHS and not config.getoption("--quick"):
        config.stash[UNMATCHED] = unmatched
    limit = config.getoption("--seeds-below")
    with_long = config.getoption("--all") or any("::" in argument for argument in config.args)

    def is_wanted(item: pytest.Item) -> bool:
        return (limit is None or seed_of(item) < limit) and (with_long or not item.get_closest_marker("more"))

    config.hook.pytest_deselected(items=[item for item in items if not is_wanted(item)])
    items[:] = filter(is_wanted, items)
    arrange(items)


def pytest_collection_finish(session):
    """Exempt the collected tests and their modules from garbage collection: they live until the end."""
    gc.freeze()


def variant(*values: object) -> pytest.ParameterSet:
    """Return parameters for a case that runs only with --all."""
    return pytest.param(*values, marks=pytest.mark.more)


def need(mix: str) -> None:
    """Skip the test if this machine cannot run a cluster with these kinds of nodes."""
    reason = missing(mix)
    if reason:
        pytest.skip(reason)


@pytest.fixture(scope="module")
def _rings(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Rings]:
    rings = Rings(tmp_path_factory.mktemp("ring"))
    yield rings
    rings.close()


@pytest.fixture
def rings(_rings: Rings) -> Iterator[Rings]:
    """Provide running clusters that the module's tests share. Client programs are killed after each test."""
    yield _rings
    _rings.end_programs()


@pytest.fixture
def new_cluster(tmp_path: Path) -> Iterator[NewCluster]:
    """Provide a factory for clusters that belong to one test and are not started yet."""
    maker = NewCluster(tmp_path)
    yield maker
    maker.close()


class NewCluster:
    """Creates clusters for one test and removes them afterwards."""

    def __init__(self, directory: Path) -> None:
        self._directory = directory
        self._serial = itertools.count(1)
        self._clusters: list[Cluster] = []

    def __call__(self, mix: str, settings: Settings | None = None) -> Cluster:
        need(mix)
        cluster = Cluster(mix, self._directory / f"cluster{next(self._serial)}", settings)
        self._clusters.append(cluster)
        return cluster

    def close(self) -> None:
        for cluster in self._clusters:
            cluster.close()
