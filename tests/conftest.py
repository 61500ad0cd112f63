"""Command-line options, test selection and cluster fixtures for the whole suite."""

from __future__ import annotations

import ctypes
import fcntl
import gc
import itertools
import os
import signal
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest
from hypothesis import settings

import libais.kv  # noqa: F401  # Its checks of the store's types must not depend on the test order.
from aisexec.host.guard_files import remove_guard_files
from libais._common.held_locks import held_locks
from tests.harness import abilities, forking, sandbox, shards, stalls
from tests.harness.cluster import Cluster
from tests.harness.config_file import Settings
from tests.harness.needs import missing
from tests.harness.process_group import never_orphaned
from tests.harness.progress import Progress, describe_skips
from tests.harness.rings import Rings
from tests.harness.scheduling import Scheduling, WorkerLock, arrange
from tests.harness.tiers import TIERS, rank_of_file, ranks, seed_of

pytest.register_assert_rewrite("tests.harness.shared")

GC_THRESHOLDS = 20_000, 10, 10
"""Garbage is collected rarely, because a simulated cluster keeps its records until they are checked."""

SLOW_TIMEOUT = 300
"""The timeout of a test of tier `all` that has none of its own, in seconds."""

ENVIRONMENT = pytest.StashKey[dict[str, str]]()
"""The environment before any test has changed it."""


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--tier", choices=TIERS, default="test", help="run this tier and the ones before it")
    parser.addoption("--from-tier", choices=TIERS, default=TIERS[0], help="skip the tiers before this one")
    parser.addoption("--only-tier", action="store_true", help="do not run a named file or folder whole")
    parser.addoption("--seeds-below", type=int, help="skip cases whose parameter `seed` is this or higher")
    parser.addoption("--shard", type=shards.parse_shards, help="run only these shards, as in base,3")
    parser.addoption("--recent", action="store_true", help="run recently changed files for five minutes")
    parser.addoption("--all-abilities", action="store_true", help="fail if the machine lacks an ability")


def pytest_configure(config):
    gc.set_threshold(*GC_THRESHOLDS)
    stalls.is_strict = config.getoption("--tier") == "all"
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
    if config.getoption("--all-abilities"):
        abilities.insist_on_all()
    config.stash[ENVIRONMENT] = forking.environment()
    if config.getoption("--recent"):
        config.pluginmanager.register(shards.Recent(shards.recent_files(), shards.read_times()), "recent")
    if hasattr(config, "workerinput"):
        config.pluginmanager.register(WorkerLock(config))
    else:
        stack = ExitStack()
        config.add_cleanup(stack.close)
        stack.enter_context(never_orphaned())
        if config.getoption("dist") == "loadgroup" and config.getoption("verbose") <= 0:
            config.pluginmanager.register(Progress(config))


def pytest_xdist_make_scheduler(config, log):
    return Scheduling(config, log) if config.getoption("dist") == "loadgroup" else None


def _highest_rank(config):
    """Return the highest tier that runs. The files and folders that the command line names run whole."""
    runs_whole = config.args_source is config.ArgsSource.ARGS and not config.getoption("--only-tier")
    return TIERS.index("all" if runs_whole else config.getoption("--tier"))


def _lowest_rank(config):
    return TIERS.index(config.getoption("--from-tier"))


def pytest_ignore_collect(collection_path, config):
    """Do not import a file whose tests all belong to higher tiers or to other shards."""
    if not (collection_path.name.startswith("test_") and collection_path.suffix == ".py"):
        return None
    selected = config.getoption("--shard")
    if selected and not shards.may_have_tests_in(collection_path, selected, _lowest_rank(config)):
        return True
    return rank_of_file(collection_path) > _highest_rank(config) or None


@pytest.hookimpl(wrapper=True)
def pytest_make_collect_report(collector):
    """Let one worker at a time import a file, so that the others find its bytecode in the cache."""
    if not isinstance(collector, pytest.Module):
        return (yield)
    with collector.path.open() as file:
        fcntl.flock(file, fcntl.LOCK_EX)
        return (yield)


def _needs_sandbox(item):
    return item.get_closest_marker("sandboxed") is not None and sandbox.VARIABLE not in os.environ


def pytest_itemcollected(item):
    if _needs_sandbox(item):
        item.fixturenames = []  # they are set up in the sandbox


@pytest.hookimpl(tryfirst=True)
def pytest_pyfunc_call(pyfuncitem):
    if not _needs_sandbox(pyfuncitem):
        return None
    nodeid = f"{pyfuncitem.path}::{pyfuncitem.name}"
    done = sandbox.run_test(nodeid, pyfuncitem.config.getoption("--tier"))
    assert done.returncode == 0, done.stdout + done.stderr
    if "1 skipped" in done.stdout:
        pytest.skip(done.stdout.partition("SKIPPED [1] ")[2].partition("\n")[0].partition(": ")[2])
    return True


@pytest.hookimpl(tryfirst=True)
def pytest_collection_modifyitems(config, items):
    """Deselect the tests of other tiers and shards, and group the rest for the workers."""
    highest = _highest_rank(config)
    lowest = _lowest_rank(config)
    limit = config.getoption("--seeds-below")
    selected = config.getoption("--shard") or shards.SHARDS
    wanted, others = [], []
    for item, rank in zip(items, ranks(items), strict=True):
        shard = shards.shard_of(item, rank)
        item.user_properties += [("tier", TIERS[rank]), ("shard", shard)]  # for --junitxml
        if TIERS[rank] == "all" and not (config.getoption("--timeout") or item.get_closest_marker("timeout")):
            item.add_marker(pytest.mark.timeout(SLOW_TIMEOUT))
        is_wanted = lowest <= rank <= highest and (limit is None or seed_of(item) < limit)
        (wanted if is_wanted and shard in selected else others).append(item)
    config.hook.pytest_deselected(items=others)
    items[:] = wanted
    if recent := config.pluginmanager.get_plugin("recent"):
        recent.sort(items)
    arrange(items)


def pytest_collection_finish(session):
    """Exempt the collected tests and their modules from garbage collection: they live until the end."""
    gc.freeze()


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_setup(item):
    for mark in item.iter_markers("needs"):
        abilities.require(*mark.args)
    is_executed = item.get_closest_marker("executed") is not None
    forking.usual_environment = None if is_executed else item.config.stash[ENVIRONMENT]


@pytest.hookimpl(trylast=True)
def pytest_terminal_summary(terminalreporter):
    reports = terminalreporter.stats.get("skipped", ())
    for line in describe_skips(report.longrepr[2].removeprefix("Skipped: ") for report in reports):
        terminalreporter.write_line(line)


def variant(*values: object, tier: str = "all") -> pytest.ParameterSet:
    """Return the parameters of a case that runs only from this tier on."""
    return pytest.param(*values, marks=pytest.mark.tier(tier))


def need(mix: str) -> None:
    """Skip the test if this machine cannot run a cluster with these kinds of nodes."""
    reason = missing(mix)
    if reason:
        pytest.skip(reason)


def need_nghttp2() -> None:
    """Skip the test if the library of the etcd gateway is not installed."""
    try:
        ctypes.CDLL("libnghttp2.so.14")
    except OSError:
        pytest.skip("needs packages: libnghttp2-14")


@pytest.fixture(autouse=True)
def _forget_locks():
    """Tests share a thread, so a lost lock that one leaves behind would stop the next one's changes."""
    yield
    held_locks.reset()


@pytest.fixture
def tmp_path(tmp_path: Path) -> Path:
    """Many tests use this as a state directory, whose inode an earlier run may have used too."""
    remove_guard_files(str(tmp_path))
    return tmp_path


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
