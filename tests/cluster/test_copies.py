"""Checks long payloads: how often they are copied, that they arrive whole, and the limit of zero-copy."""

from __future__ import annotations

import random
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from aisexec_ipc.layouts.cpg import ATOMIC_MESSAGE_MAX, DELIVER_MAX
from aisexec_ipc.limits import LONG_PAYLOAD
from libais import ckpt, msg
from tests.bench.copies import LONG, ROUTES, counted_cluster
from tests.conftest import NewCluster, need
from tests.harness.cluster import Cluster
from tests.harness.inside import inside
from tests.harness.node import TIMEOUT
from tests.harness.programs import compiled

pytestmark = pytest.mark.tier("ci")

MEBIBYTE = 1024 * 1024
OPERATIONS = 10
SIZES = (0, LONG_PAYLOAD - 1, LONG_PAYLOAD, LONG)


def test_megabyte_is_copied_as_often_as_the_architecture_page_says(tmp_path: Path) -> None:
    need("a")
    copies = {}
    with counted_cluster(tmp_path, nodes=2) as sample:
        for route in ROUTES:
            # A retransmission adds copies, so the lowest count is that of the path.
            samples = sample(route, LONG, OPERATIONS)
            copies[route] = round(min(one["client_bytes"] + one["daemon_bytes"] for one in samples) / LONG)
    assert copies == {name: route.goal for name, route in ROUTES.items()}


def test_reads_of_long_and_short_parts_return_each_whole(ring: Cluster) -> None:
    data = random.randbytes(LONG + LONG_PAYLOAD)
    with inside(ring[1]), ckpt.Handle(retry_for=TIMEOUT) as handle:
        checkpoint = handle.open("long parts", ckpt.Attributes(max_section_size=len(data)))
        for size in (LONG, len(data)):  # the second content is written in two parts, and can change in place
            checkpoint.section_overwrite(b"", data[:size])
            assert checkpoint.read() == data[:size]
            for first in SIZES:
                assert checkpoint.read(size=first, offset=1) == data[:size][1 : 1 + first]
                for second in SIZES:
                    found = checkpoint.read_parts([(b"", 0, first), (b"", 7, second)])
                    assert found == [data[:first], data[:size][7 : 7 + second]]
                    assert {type(part) for part in found} == {bytes}


def test_long_requests_and_replies_arrive_whole_with_their_senders(ring: Cluster) -> None:
    with inside(ring[1]), msg.Handle(retry_for=TIMEOUT) as handle, ThreadPoolExecutor(1) as pool:
        queue = handle.open("long messages", create=True, sizes=(4 * LONG,) * 4)
        for size in SIZES:
            data = random.randbytes(size)
            asked = pool.submit(handle.ask, queue.name, data, TIMEOUT, sender="client")
            request = queue.get(TIMEOUT)
            assert (request.data, request.sender) == (data, b"client")
            request.reply(data[::-1], sender="server")
            assert (asked.result().data, asked.result().sender) == (data[::-1], b"server")


def test_zero_copy_message_is_delivered_or_refused_and_stalls_no_receiver(new_cluster: NewCluster) -> None:
    cluster = new_cluster("a")
    cluster.start()
    sizes = (MEBIBYTE, DELIVER_MAX + 1, DELIVER_MAX, ATOMIC_MESSAGE_MAX + 1, ATOMIC_MESSAGE_MAX)
    for ours, limit in ((False, DELIVER_MAX), (True, ATOMIC_MESSAGE_MAX)):
        output = cluster[1].run([compiled("cpg_zero_copy", ours=ours), *map(str, sizes)])
        assert output.splitlines() == [
            f"{size} OK {size}" if size <= limit else f"{size} TOO_BIG 0" for size in sizes
        ]
