"""A retention that a Python program has not chosen deletes no data."""

from __future__ import annotations

import pytest

from aisexec_ipc.layouts.msg import DEFAULT_RETENTION
from libais import ckpt, msg
from libais.errors import NotExistError
from libais.msg._types import to_retention
from tests.harness.config_file import Settings
from tests.harness.inside import inside
from tests.harness.node import TIMEOUT
from tests.harness.released import released

pytestmark = pytest.mark.tier("ci")

QUORUM = {"provider": "corosync_votequorum"}
NAMED = "ckpt {\n    durable: kept*\n}\n"


def write_and_exit(node, name, **retention):
    with inside(node), ckpt.Handle(retry_for=TIMEOUT) as handle:
        checkpoint = handle.open(name, ckpt.Attributes(**retention))
        checkpoint.section_overwrite(b"", b"data")
        checkpoint.close()


def read(node, name):
    with inside(node), ckpt.Handle(retry_for=TIMEOUT) as handle:
        try:
            with handle.open(name) as checkpoint:
                return checkpoint.read(b"")
        except NotExistError:
            return None


def test_checkpoint_that_the_configuration_makes_durable_outlasts_its_program(new_cluster):
    cluster = new_cluster("aa", Settings(quorum=QUORUM, extra=NAMED))
    cluster.start()
    one, two = cluster.nodes.values()
    write_and_exit(one, "kept")
    write_and_exit(one, "kept-by-choice-for-0", retention_duration=0)
    write_and_exit(one, "ordinary")
    with inside(two), ckpt.Handle(retry_for=TIMEOUT) as handle:
        # An older library creates this checkpoint with 0 if its program omits the retention.
        checkpoint = handle.open("kept-since-the-upgrade", ckpt.Attributes(retention_duration=0))
        write_and_exit(one, "kept-since-the-upgrade")
        checkpoint.close()
    assert read(two, "kept-by-choice-for-0") is None
    assert read(two, "ordinary") is None
    for node in (one, two):
        node.stop()
    cluster.start()
    assert read(two, "kept") == read(two, "kept-since-the-upgrade") == b"data"


@pytest.mark.previous_release
def test_default_retentions_work_with_the_previous_daemon(new_cluster):
    cluster = new_cluster("a", Settings(quorum=QUORUM, checkout=released()))
    cluster.start()
    (node,) = cluster.nodes.values()
    write_and_exit(node, "ordinary")
    assert read(node, "ordinary") is None
    with inside(node), msg.Handle(retry_for=TIMEOUT) as handle:
        handle.open("default", create=True).close()
        handle.open("chosen", create=True, retention_time=3600.0).close()
        retentions = [handle.status(name).retention_time for name in ("default", "chosen")]
    assert retentions == [3600, 3600]
    assert [to_retention(seconds) == DEFAULT_RETENTION for seconds in retentions] == [True, False]
