"""Real nodes keep durable state available while the disk of one of them hangs."""

import subprocess

import pytest

from tests.conftest import need
from tests.harness.cluster import Cluster
from tests.harness.config_file import Settings
from tests.harness.disk import made_disk
from tests.harness.outage import CONFIGURATION, NAME, connect, found
from tests.harness.shared.cluster.state_command import state
from tests.harness.shared.cluster.state_disk import TIMEOUT, frozen, status
from tests.harness.wait import wait_until

pytestmark = [
    pytest.mark.tier("ci"),
    pytest.mark.sandboxed,
    pytest.mark.timeout(300),
    pytest.mark.needs("loop devices"),
]

DISK = 64 << 20


@pytest.fixture
def device(tmp_path):
    with made_disk(tmp_path, DISK) as made:
        yield made


@pytest.fixture
def cluster(tmp_path, device, kinds):
    """Yield nodes with durable state. Node 1 has its state directory on `device`."""
    need(kinds)
    settings = Settings(totem={"token": 3000, "token_coefficient": 0}, extra=CONFIGURATION)
    if len(kinds) == 2:
        settings.quorum["two_node"] = 1
    made = Cluster(kinds, tmp_path, settings)
    subprocess.run(["mount", device, made[1].state_dir], check=True)
    try:
        made.start()
        write(made[2], "before")
        yield made
    finally:
        made.close()
        subprocess.run(["umount", "--lazy", made[1].state_dir], check=True)


def write(node, section):
    with connect(node) as handle, handle.mapping(NAME) as mapping:
        mapping[section] = b"1"


def wait_until_available(node):
    wait_until(lambda: state(node) == (0, "Durable state is available.\n"), TIMEOUT, lambda: state(node)[1])


@pytest.mark.tier("all", after=1)
@pytest.mark.parametrize("kinds", ["aaa", "aa"])
def test_restart_beside_a_hung_disk_which_counts_again_when_it_resumes(cluster, device):
    bad, good = cluster[1], cluster[2]
    with frozen(bad.state_dir, device):
        write(good, "hung")
        assert good.stop() == 0
        good.start()
        cluster.wait_formed()
        write(good, "restarted")
        wait_until(lambda: "node1: disk hanging" in status(good)["summary"], TIMEOUT, "the disk is named")
        wait_until_available(good)
        assert "has not completed a write" in state(bad)[1]
    wait_until_available(bad)
    assert good.stop() == 0
    write(bad, "resumed")
    assert set(found(bad)) == {"before", "hung", "restarted", "resumed"}
