"""What tests/unit/guard/test_both_kernels.py shares with other tests."""

import pytest

from aisexec_tools.lab import Network
from tests.harness import abilities
from tests.harness.cluster import prefix
from tests.harness.disk import made_disk

SHORT = 0.2
"""A timeout that a script wants to expire, in seconds."""

EACH_RELEASE = pytest.mark.parametrize("cause", ["request", "lease", "crash"])


@pytest.fixture(scope="module")
def hardware(tmp_path_factory):
    abilities.require("namespaces", "loop devices")
    with made_disk(tmp_path_factory.mktemp("disk")) as disk, Network(prefix()) as network:
        for number in (1, 2):
            network.add_host(number).ip("address", "add", f"fd00:77::{number}/64", "dev", "eth0", "nodad")
        yield disk, network


def release(machine, cause, request):
    """Let the guard release a component. `request` asks for that, and returns the problem."""
    if cause == "request":
        assert request() == ""
    elif cause == "lease":
        machine.expire()
        machine.expect_clean()
    else:
        machine.crash()
        machine.restart()
