"""What tests share; the marks of those that need more than Python."""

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
from tests.harness.turns import Scheduling, Turns, arrange

REAL_PROGRAMS = tuple(f"tests/{place}/" for place in ("cluster", "peer", "quorum", "unit/guard", "unit/host"))
"""They have deadlines that a machine with other work misses now and then; what is simulated has none."""


SIMULATED_SEEDS = 3
"""Of a test in tests/sim, unless --all is given."""

GARBAGE = 20_000, 10, 10
"""When it is collected: simulated clusters keep their records until they are judged."""


def pytest_addoption(parser: pytest.Parser) -> None:
    """What is left out, for the sake of the time."""
    parser.addoption("--all", action="store_true", help="also tests marked `more`")
    parser.addoption("--seeds-below", type=int, help="leave out a parameter `seed` from this on")


def pytest_configure(config):
    gc.set_threshold(*GARBAGE)
    # Drawn inputs are the same each time, and none is too slow; with --all chance may find more.
    if not config.getoption("--all"):
        settings.load_profile("ci")
    # What a shell starts in the background ignores these, and so would all that tests start.
    for number in (signal.SIGINT, signal.SIGQUIT):
        if signal.getsignal(number) is signal.SIG_IGN:
            signal.signal(number, signal.default_int_handler)
    # Who has activated an environment finds our commands there, where tests mean the stock ones.
    folders = os.environ["PATH"].split(os.pathsep)
    os.environ["PATH"] = os.pathsep.join(each for each in folders if not Path(each, "../pyvenv.cfg").exists())
    if hasattr(config, "workerinput"):
        config.pluginmanager.register(Turns(config))


def pytest_xdist_make_scheduler(config, log):
    return Scheduling(config, log) if config.getoption("dist") == "loadgroup" else None


def pytest_collection_modifyitems(config, items):
    """Leave out what the options say, unless it was named; share the rest out."""
    limit = config.getoption("--seeds-below")
    more = config.getoption("--all") or any("::" in argument for argument in config.args)
    dropped = [
        item
        for item in items
        if (limit is not None and _seed_of(item) >= limit)
        or (not more and (item.get_closest_marker("more") is not None or _is_one_seed_more(item)))
    ]
    if dropped:
        config.hook.pytest_deselected(items=dropped)
        items[:] = [item for item in items if item not in dropped]
    for item in items:
        if item.nodeid.startswith(REAL_PROGRAMS):
            item.add_marker(pytest.mark.flaky(reruns=1))
    arrange(items)


def pytest_collection_finish(session):
    """Thousands of tests and their modules stay to the end: no collection need look at them."""
    gc.freeze()


def _is_one_seed_more(item: pytest.Item) -> bool:
    return item.nodeid.startswith("tests/sim/") and _seed_of(item) >= SIMULATED_SEEDS


def _seed_of(item: pytest.Item) -> int:
    """-1 when it has none."""
    call = getattr(item, "callspec", None)
    seed = None if call is None else call.params.get("seed")
    return seed if isinstance(seed, int) else -1


def variant(*values: object) -> pytest.ParameterSet:
    """Parameters with which a test shows little more than with the others."""
    return pytest.param(*values, marks=pytest.mark.more)


def need(mix: str) -> None:
    """Skip the test where a cluster of such nodes cannot be made."""
    lacking = missing(mix)
    if lacking:
        pytest.skip(lacking)


@pytest.fixture(scope="module")
def _rings(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Rings]:
    rings = Rings(tmp_path_factory.mktemp("ring"))
    yield rings
    rings.close()


@pytest.fixture
def rings(_rings: Rings) -> Iterator[Rings]:
    """Running clusters, kept from test to test as long as they are whole; programs end with the test."""
    yield _rings
    _rings.end_programs()


@pytest.fixture
def new_cluster(tmp_path: Path) -> Iterator[NewCluster]:
    """Makes clusters of one's own for a test, not started."""
    maker = NewCluster(tmp_path)
    yield maker
    maker.close()


class NewCluster:
    """See the fixture."""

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
