"""Drivers with real sockets on loopback: the compiled turn, and who does what it leaves to others."""

from __future__ import annotations

import os
import select
from collections.abc import Callable, Iterator
from contextlib import suppress
from typing import Any

import gevent
import pytest

from aisexec.loop.driver import Driver
from aisexec.net.settings import NetworkSettings, Security
from aisexec.net.transports import create_transport
from aisexec.node.executive import Executive, ExecutiveOptions
from aisexec.services.messages import GROUP_SYNC
from aisexec.totem.settings import Settings
from aisexec_ipc.server.server import Server
from tests.unit.net.support import PATIENCE, free_port

MEMBERS = {1: "127.0.0.11", 2: "127.0.0.12", 3: "127.0.0.13"}
COPIES = 32
SECURITY = Security("sha256", b"k" * 128, "a test")
UNREACHABLE = b"\xff\xff" + bytes(14)
"""An address of a family that does not exist."""


class Disk:
    def store(self, seq: int) -> str | None:
        return None


class Ring:
    """Three drivers without clients."""

    def __init__(self, settings: Settings, security: Security | None) -> None:
        port = free_port()
        self.drivers: dict[int, Driver] = {}
        self.log: list[str] = []
        for nodeid in MEMBERS:
            network = NetworkSettings(
                "udpu", nodeid, MEMBERS[nodeid], port, members=MEMBERS, security=security
            )
            transport = create_transport(network, lambda priority, text: self.log.append(text))
            self.drivers[nodeid] = Driver(
                lambda buffers, nodeid=nodeid: Executive(  # type: ignore[misc]
                    settings, nodeid, 0, ExecutiveOptions(), buffers
                ),
                transport,
                Disk(),
                lambda subsystem, priority, text: self.log.append(text),
            )

    def totem(self, nodeid: int) -> Any:
        return self.drivers[nodeid]._executive.totem

    def wait(self, condition: Callable[[], bool]) -> None:
        with gevent.Timeout(PATIENCE, AssertionError(f"waited in vain: {self.log[-20:]}")):
            while not condition():
                gevent.sleep(0.005)

    def counters(self, nodeid: int) -> dict[str, int]:
        return dict(self.drivers[nodeid].counters())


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


def test_tokens_go_round_and_are_counted(ring: Ring) -> None:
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


def test_messages_reach_all_in_one_order(ring: Ring, monkeypatch: pytest.MonkeyPatch) -> None:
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


def test_a_token_that_cannot_be_sent_is_counted_and_sent_again(ring: Ring) -> None:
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


def test_copies_of_a_token_are_taken_together(ring: Ring) -> None:
    """A peer that sends them without end takes no turn of the loop for each."""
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


def test_what_a_service_wants_to_do_later_is_not_forgotten(
    ring: Ring, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Although nothing but tokens and messages goes through, and timers of the ring are a long time off."""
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


def test_clients_that_were_stopped_go_on_as_soon_as_there_is_room(
    ring: Ring, monkeypatch: pytest.MonkeyPatch
) -> None:
    """They ask for nothing meanwhile, and timers of the ring are a long time off."""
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


def test_who_has_called_once_is_not_looked_after_at_each_turn(
    ring: Ring, monkeypatch: pytest.MonkeyPatch
) -> None:
    """It may say nothing for a long time, and the long way costs more than all the rest."""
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
        assert ring.totem(2).submit(GROUP_SYNC, [bytes(100_000)])  # so much that the token goes first
        ring.wait(lambda: bool(polls) and ring.totem(2).stats.orf_token_rx > polls[0] + 100)
        assert len(polls) < 10
        server._epoll, server.waits_for_poll = None, False
        os.close(caller)


def test_beside_stock_programs_hear_of_a_message_before_the_token_goes(
    ring: Ring, monkeypatch: pytest.MonkeyPatch
) -> None:
    """As they do there; among aisexec the token goes first."""
    under_way: list[int] = []

    def delivered(group: bytes, sender: int, message: bytes) -> None:
        """Tokens that node 1 has passed on, less those that node 2 has handled."""
        under_way.append(ring.totem(1).stats.orf_token_tx - ring.totem(2).stats.orf_token_rx)

    monkeypatch.setattr(ring.drivers[2]._executive, "deliver", delivered)
    for wide in (True, False):
        for nodeid in MEMBERS:
            ring.totem(nodeid).core.widen(wide)
        for size in (10, 5000):
            heard = len(under_way)
            assert ring.totem(1).submit(GROUP_SYNC, [bytes(size)])
            ring.wait(lambda heard=heard: len(under_way) > heard)  # type: ignore[misc]
    after = under_way[0]
    assert under_way == [after, after, after + 1, after + 1]
