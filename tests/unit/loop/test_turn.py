"""Tests of the compiled turn and its slow paths, with three drivers on loopback sockets."""

from __future__ import annotations

import os
import select
from collections.abc import Iterator
from contextlib import suppress
from typing import Any

import gevent
import pytest

from aisexec.services.base.messages import GROUP_SYNC
from aisexec.totem.settings import Settings
from aisexec_ipc.server.server import Server
from tests.harness.shared.unit.loopback_ring import MEMBERS, SECURITY, Ring

pytestmark = pytest.mark.tier("test")

COPIES = 32
UNREACHABLE = b"\xff\xff" + bytes(14)
"""An address with an invalid address family."""


@pytest.fixture(params=[None, SECURITY], ids=["plain", "sealed"])
def ring(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> Iterator[Ring]:
    monkeypatch.setattr(Server, "start", lambda self: None)
    settings = Settings(token=1.0, token_retransmit=0.2, consensus=1.2, seqno_unchanged_const=10**9)
    made = Ring(settings, request.param)
    for driver in made.drivers.values():
        driver.start()
    made.wait(
        lambda: all(
            made.totem(nodeid).members == tuple(MEMBERS)
            and driver._executive.ready
            and not driver._executive.sync.running
            for nodeid, driver in made.drivers.items()
        )
    )
    yield made
    for driver in made.drivers.values():
        driver.shut_down("test over", leave=False)
    made.wait(lambda: all(driver.finished.is_set() for driver in made.drivers.values()))


def test_token_rotations_are_counted(ring: Ring) -> None:
    before = {nodeid: ring.counters(nodeid) for nodeid in MEMBERS}
    ring.wait(
        lambda: all(
            ring.totem(n).stats.orf_token_rx > before[n]["stats.srp.orf_token_rx"] + 100 for n in MEMBERS
        )
    )
    for nodeid in MEMBERS:
        then, now = before[nodeid], ring.counters(nodeid)
        passed = now["stats.srp.orf_token_tx"] - then["stats.srp.orf_token_tx"]
        assert passed > 50
        assert now["stats.net.sent_frames"] - then["stats.net.sent_frames"] >= passed
        assert now["stats.net.send_errors"] == 0
        holds = sum(n for key, n in now.items() if key.startswith("stats.srp.token_hold_us_below_"))
        assert passed / 2 < holds <= now["stats.srp.orf_token_rx"]
        receives = sum(n for key, n in now.items() if key.startswith("stats.loop.frames_per_receive_below_"))
        assert receives >= passed
    assert len({ring.totem(nodeid).ring_id for nodeid in MEMBERS}) == 1


@pytest.mark.tier("ci", after=1)
def test_messages_are_delivered_in_same_order_everywhere(ring: Ring, monkeypatch: pytest.MonkeyPatch) -> None:
    got: dict[int, list[bytes]] = {nodeid: [] for nodeid in MEMBERS}
    for nodeid, driver in ring.drivers.items():
        executive = driver._executive
        monkeypatch.setattr(
            executive,
            "deliver",
            lambda group, sender, message, nodeid=nodeid: got[nodeid].append(message),
        )
    sent = 0
    for round_ in range(20):
        for nodeid, driver in ring.drivers.items():
            for size in (10, 900, 5000):
                text = f"{nodeid} {round_} ".encode()
                assert ring.totem(nodeid).submit(GROUP_SYNC, [text.ljust(size, b".")])
                sent += 1
            driver.runner.carry_out()
        gevent.sleep(0.002)
    ring.wait(lambda: all(len(messages) == sent for messages in got.values()))
    assert got[1] == got[2] == got[3]
    for nodeid in MEMBERS:
        own = [message for message in got[nodeid] if message.startswith(f"{nodeid} ".encode())]
        assert [int(message.split()[1].rstrip(b".")) for message in own] == [
            round_ for round_ in range(20) for _ in range(3)
        ]
        assert ring.counters(nodeid)["stats.srp.mcast_retx"] == 0


@pytest.mark.tier("ci", after=1)
def test_failed_token_send_is_counted_and_retried(ring: Ring) -> None:
    transport: Any = ring.drivers[2]._transport
    good = transport._peers[3]
    errors = ring.counters(2)["stats.net.send_errors"]
    transport._peers[3] = good._replace(raw=UNREACHABLE)
    transport.addresses[3] = UNREACHABLE
    ring.wait(lambda: ring.counters(2)["stats.net.send_errors"] > errors)
    transport._peers[3] = good
    transport.addresses[3] = good.raw
    tokens = ring.totem(3).stats.orf_token_rx
    ring.wait(lambda: ring.totem(3).stats.orf_token_rx > tokens + 50)
    assert ring.totem(1).stats.operational_token_lost == 0


def test_duplicate_tokens_are_received_in_one_batch(ring: Ring) -> None:
    """A flood of duplicates must not cost one loop iteration per token."""
    transport: Any = ring.drivers[1]._transport
    old = ring.totem(1).core.last_token_frame
    stats = ring.totem(2).stats
    before = stats.orf_token_rx
    ring.wait(lambda: stats.orf_token_rx > before + 2)
    transport.unicast(2, [old] * COPIES)
    before = stats.orf_token_rx
    ring.wait(lambda: stats.orf_token_rx >= before + COPIES)
    largest = f"stats.loop.frames_per_receive_below_{2 * COPIES}"
    assert ring.counters(2)[largest] >= 1
    assert ring.totem(2).members == tuple(MEMBERS)


@pytest.mark.tier("ci", after=1)
def test_service_timer_fires_during_fast_path(
    ring: Ring, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The timer must fire although only tokens and messages arrive and no ring timer is due."""
    driver = ring.drivers[2]
    executive = driver._executive
    tokens: list[int] = []

    def delivered(group: bytes, sender: int, message: bytes) -> None:
        executive.call_later(1e-4, lambda: tokens.append(ring.totem(2).stats.orf_token_rx))

    monkeypatch.setattr(executive, "deliver", delivered)
    before = ring.totem(2).stats.orf_token_rx
    assert ring.totem(1).submit(GROUP_SYNC, [b"later"])
    ring.wait(lambda: bool(tokens))
    assert tokens[0] - before < 10


@pytest.mark.tier("ci", after=1)
def test_throttled_clients_resume_when_queue_has_room(
    ring: Ring, monkeypatch: pytest.MonkeyPatch
) -> None:
    """They must resume although they send no requests and no ring timer is due."""
    driver = ring.drivers[2]
    levels: list[tuple[int, int]] = []
    monkeypatch.setattr(
        driver._server,
        "set_flow_level",
        lambda service, level: levels.append((level, ring.totem(2).stats.orf_token_rx)),
    )
    before = ring.totem(2).stats.orf_token_rx
    driver.runner.turn.flow_level = 2
    ring.wait(lambda: bool(levels))
    level, tokens = levels[0]
    assert level == 0
    assert tokens - before < 10


@pytest.mark.tier("ci")
def test_idle_client_is_not_polled_every_turn(
    ring: Ring, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A client may stay idle for a long time, and polling costs more than the rest of a turn."""
    server: Any = ring.drivers[2]._server
    polls: list[int] = []

    def poll() -> int:
        with suppress(BlockingIOError):
            os.eventfd_read(caller)
        polls.append(ring.totem(2).stats.orf_token_rx)
        return 0

    with select.epoll() as epoll:
        caller = os.eventfd(1, os.EFD_NONBLOCK)
        epoll.register(caller, select.EPOLLIN)
        monkeypatch.setattr(server, "poll", poll)
        server._epoll, server.waits_for_poll = epoll, True
        # large enough that the token is forwarded first
        assert ring.totem(2).submit(GROUP_SYNC, [bytes(100_000)])
        ring.wait(lambda: bool(polls) and ring.totem(2).stats.orf_token_rx > polls[0] + 100)
        assert len(polls) < 10
        server._epoll, server.waits_for_poll = None, False
        os.close(caller)


@pytest.mark.tier("ci", after=1)
def test_delivery_precedes_token_in_mixed_cluster(
    ring: Ring, monkeypatch: pytest.MonkeyPatch
) -> None:
    """With corosync nodes in the ring, delivery comes first as in corosync. Otherwise the token does."""
    in_flight: list[int] = []

    def delivered(group: bytes, sender: int, message: bytes) -> None:
        """Record the tokens that node 1 has forwarded minus those that node 2 has processed."""
        in_flight.append(ring.totem(1).stats.orf_token_tx - ring.totem(2).stats.orf_token_rx)

    monkeypatch.setattr(ring.drivers[2]._executive, "deliver", delivered)

    def observe(*, wide: bool, size: int) -> int:
        """Return the median: the order is fixed only if a message and the token arrive in one batch."""
        for nodeid in MEMBERS:
            ring.totem(nodeid).core.widen(wide)
        in_flight.clear()
        for sent in range(9):
            assert ring.totem(1).submit(GROUP_SYNC, [bytes(size)])
            ring.wait(lambda sent=sent: len(in_flight) > sent)  # type: ignore[misc]
        return sorted(in_flight)[len(in_flight) // 2]

    for size in (10, 5000):
        assert observe(wide=True, size=size) + 1 == observe(wide=False, size=size)
