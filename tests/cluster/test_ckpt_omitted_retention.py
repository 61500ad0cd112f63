"""A checkpoint without a chosen retention through the restart of its only program's daemon."""

from __future__ import annotations

import pytest

from libais import ckpt
from libais.errors import NotExistError
from tests.harness.config_file import Settings
from tests.harness.inside import inside
from tests.harness.node import TIMEOUT
from tests.harness.released import BUILD_TIMEOUT, released

pytestmark = [pytest.mark.tier("all"), pytest.mark.timeout(BUILD_TIMEOUT + 120)]


@pytest.mark.parametrize("is_mixed", [False, True], ids=["current", "beside the previous release"])
def test_checkpoint_outlasts_the_daemon_of_its_program(new_cluster, is_mixed):
    cluster = new_cluster("aaa", Settings(quorum={"provider": "corosync_votequorum"}))
    if is_mixed:
        cluster[3].install(released())
    cluster.start()
    with inside(cluster[1]), ckpt.Handle(retry_for=TIMEOUT) as handle:
        handle.open("calls", ckpt.Attributes()).section_overwrite(b"", b"ringing")
        cluster[1].stop()
    cluster.start()
    with inside(cluster[1]), ckpt.Handle(retry_for=TIMEOUT) as handle, handle.open("calls") as calls:
        assert calls.read(b"") == b"ringing"
    for node in cluster.nodes.values():
        with inside(node), ckpt.Handle(retry_for=TIMEOUT) as handle, pytest.raises(NotExistError):
            handle.open("calls")
