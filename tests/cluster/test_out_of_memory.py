"""A daemon whose data exceeds its memory limit exits and says why."""

from __future__ import annotations

import mmap
import resource
from pathlib import Path

import pytest

import libais
from aisexec.exit_codes import ExitCode
from aisexec.loop.out_of_memory import OUT_OF_MEMORY
from aisexec_tools.testing import dev_node
from aisexec_tools.testing.nodes import TIMEOUT
from tests.harness.wait import wait_until

pytestmark = [pytest.mark.executed, pytest.mark.tier("ci")]

ROOM = 24 << 20


@pytest.mark.parametrize("durable", [False, True])
def test_daemon_exits_when_its_memory_is_full(durable: bool) -> None:
    with dev_node() as node, node.selected(), libais.connect(timeout=5) as cluster:
        settings, daemon, value = cluster.settings("data", durable=durable), node._daemon, bytes(100_000)
        used = int(Path(f"/proc/{daemon.pid}/statm").read_text().split()[0]) * mmap.PAGESIZE
        resource.prlimit(daemon.pid, resource.RLIMIT_AS, (used + ROOM, used + ROOM))
        with pytest.raises(libais.CsException):
            settings.update({f"key{number}": value for number in range(10 * ROOM // len(value))})
        wait_until(lambda: not node.is_running, TIMEOUT, node.log)
        assert daemon.returncode == ExitCode.FATAL_ERROR, node.log()
        assert OUT_OF_MEMORY in node.log()
