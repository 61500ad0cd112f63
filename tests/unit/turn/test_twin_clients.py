"""Tests that clients see the same results on the compiled fast path as with the plain server."""

from __future__ import annotations

import itertools
import os
import random
import re
import shutil
import socket
import tempfile
import time
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import suppress
from typing import Any, NamedTuple

import pytest

from aisexec.loop._kernel import Kernel
from aisexec.node.effects import CloseClient, Event, Events, Respond
from aisexec.node.executive import Executive, ExecutiveOptions
from aisexec.totem.types import Unicast
from aisexec.turn._clients import Clients
from aisexec_ipc._event_batch import EventBatch
from aisexec_ipc._ring import RingError
from aisexec_ipc.layouts import cpg
from aisexec_ipc.layouts.headers import (
    CONNECT_ID,
    CONNECT_REQUEST,
    REQUEST_HEADER,
    RESPONSE_HEADER,
    ConnectRequest,
    RequestHeader,
)
from aisexec_ipc.limits import MESSAGE_SIZE, MESSAGE_SIZE_MIN, READ_BYTES_MAX, REQUESTS_PER_TURN
from aisexec_ipc.ringset import Credentials
from aisexec_ipc.server import requests as requests_module
from aisexec_ipc.server import server as server_module
from aisexec_ipc.server.connection import Connection
from aisexec_ipc.server.server import Server
from tests.fuzz.hub import ManualLoop
from tests.fuzz.targets.ipc_server import Client
from tests.harness.requests import Memory, join_request, mcast_request
from tests.harness.simulated import FAST

pytestmark = pytest.mark.tier("test")

GROUP = b"twins"
ROUNDS_MAX = 3000
LOCAL_GET = REQUEST_HEADER.pack(RequestHeader(cpg.CpgRequest.LOCAL_GET, REQUEST_HEADER.size))
NO_CALL = REQUEST_HEADER.pack(RequestHeader(99, REQUEST_HEADER.size))
_numbers = itertools.count()


class ClientState:
    """A client and the events and responses that it has received."""

    def __init__(self, client: Client, number: int) -> None:
        self.client = client
        self.number = number
        self.conn = 0
        self.sent = 0
        self.events: list[bytes] = []
        self.announced = 0
        self.answers: list[bytes] = []
        self.waiting: list[bytes] = []
        """The requests that did not fit in the client's ring yet."""

    def write(self, announce: bool = True) -> None:
        """Write as many waiting requests as fit, and announce each with one byte."""
        written = 0
        with suppress(RingError):
            while self.waiting and self.client.rings[0].write(self.waiting[0]):
                del self.waiting[0]
                written += 1
        if announce:
            self.client.send(bytes(written))

    def messages(self, sizes: list[int], guarantees: list[int]) -> list[bytes]:
        made = []
        for size, guarantee in zip(sizes, guarantees, strict=True):
            text = b"%d %d " % (self.number, self.sent)
            self.sent += 1
            made.append(mcast_request(text.ljust(size, b"."), guarantee))
        return made

    def read(self) -> None:
        with suppress(RingError):
            while (event := self.client.rings[2].read()) is not None:
                self.events.append(event)
        with suppress(OSError):
            while data := self.client.sock.recv(1 << 16):
                self.announced += len(data)
        self.read_answers()

    def read_answers(self) -> None:
        with suppress(RingError):
            while (answer := self.client.rings[1].read()) is not None:
                self.answers.append(answer)

    def deliveries(self) -> dict[object, list[bytes]]:
        """Return the delivered messages by sender, since the order between senders may differ."""
        found: dict[object, list[bytes]] = {}
        for event in self.events:
            if RESPONSE_HEADER.unpack(event).id == cpg.CpgEvent.DELIVER:
                body = event[cpg.DELIVER_EVENT.size :]
                found.setdefault(body.split()[0], []).append(body)
            else:
                found.setdefault("changes", []).append(event)
        return found


class Side:
    """A single-node executive with its server and clients."""

    def __init__(self, compiled: bool) -> None:
        self.loop = ManualLoop()
        self.service = f"aisexec-twin-{os.getpid()}-{next(_numbers)}"
        self.run_dir = tempfile.mkdtemp(prefix="aisexec-twin-", dir="/dev/shm")
        self.executive = Executive(FAST, 1, 0, ExecutiveOptions(), Memory())
        self.server = Server(
            self.loop, [self.service], self, log=lambda priority, text: None, run_dir=self.run_dir
        )
        self.server.start()
        self.server.wait_for_poll(True)
        self.clients = Clients(self.executive, self.server, Kernel()) if compiled else None
        self.listens = False
        self.taken_compiled = 0
        self.opened_last = 0
        self.past: dict[int, Any] = {}
        self.programs: dict[int, ClientState] = {}
        self.frames: list[bytes] = []
        self.closed_for: list[tuple[int, str]] = []
        self.seen = Counter[str]()
        self.now = 0.0
        self.executive.start(self.now)
        self.until(lambda: self.executive.ready)

    def close(self) -> None:
        for program in self.programs.values():
            program.client.close()
        self.server.stop()
        shutil.rmtree(self.run_dir)

    # The handler of ipc.server.server.

    def admit(self, service: str, creds: Credentials) -> int:
        return 0

    def opened(self, conn: Connection) -> None:
        self.executive.connections.open(conn.id, "cpg", conn.creds.pid, 0, 0)
        self.opened_last = conn.id
        # A tiny buffer soon fills with notifications that the client does not read.
        conn.sock.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 1)

    def requests(self, conn: Connection, messages: list[bytes], deadline: float) -> int:
        taken = 0
        while some := self.executive.intake.take(conn.id, messages, taken):
            taken += some
            if taken >= len(messages):
                break
        return taken

    def turn_over(self) -> None:
        pass

    def hung_up(self, conn: Connection) -> None:
        self.executive.connections.on_hung_up(conn.id, conn.service)

    def closed(self, conn: Connection) -> None:
        self.past[conn.id] = conn.stats
        reason = re.sub(r"/qb-\S*", "", (conn.close_reason or "").replace(self.run_dir, ""))
        self.closed_for.append((conn.id, reason[:30]))
        self.executive.client_closed(conn.id, self.now)

    # A turn.

    def token(self) -> None:
        self.carry_out()
        frames, self.frames = self.frames, []
        if not frames:
            due = self.executive.next_timer()
            assert due is not None
            self.now = max(self.now, due)
            self.executive.handle_timer(self.now)
        else:
            self.executive.receive([(frame, "self") for frame in frames], self.now)
        self.carry_out()

    def serve(self) -> None:
        """Take client requests as the driver does at a token visit."""
        more = True
        if self.clients is not None:
            self.listens = not self.listens
            if self.listens:
                self.clients.listen(1e-6)
            taken, more = self.clients.poll(self.now)
            self.taken_compiled += taken
        if more:
            self.server.poll()
            while self.server.has_more and self.server.poll():
                pass
        self.carry_out()

    def carry_out(self) -> None:
        while effects := self.executive.take_effects():
            self.server.flush_follows = True
            for effect in effects:
                self.carry_out_one(effect)
            self.server.flush_follows = False
            if self.clients is not None:
                # An empty batch announces the pending events.
                self.clients.send(EventBatch())
            self.server.flush()
        self.server.set_flow_level(self.service, self.executive.flow_level())
        for conn in self.server.connections.values():
            self.seen.update(blocked=conn.blocked, queueing=bool(conn.event_queue), stopped=conn.stopped)

    def carry_out_one(self, effect: object) -> None:
        connections = self.server.connections
        match effect:
            case Unicast(_, frame):
                self.frames.append(frame)
            case EventBatch() if self.clients is not None:
                self.clients.send(effect)
            case EventBatch():
                for receivers, first, last in effect.runs():
                    for client in receivers:
                        if client in connections:
                            connections[client].events(effect, first, last)
                self.server.flush()
            case Event(client, parts) if client in connections:
                connections[client].event(*parts)
            case Events(receivers, parts):
                for client in receivers:
                    if client in connections:
                        connections[client].event(*parts)
            case Respond(client, message) if client in connections:
                connections[client].respond(message)
            case CloseClient(client, reason) if client in connections:
                connections[client].close(reason)
            case _:
                pass

    def rest(self) -> None:
        """Resume the clients that wait for queue space, a timer or closing."""
        if self.clients is None:
            self.server.resume()
        else:
            self.clients.resume()
        self.loop.expire()
        self.loop.turn()
        self.carry_out()

    def until(self, condition: Callable[[], bool]) -> None:
        for _ in range(ROUNDS_MAX):
            self.serve()
            self.token()
            self.rest()
            if condition():
                return
        raise AssertionError("the condition was never met")

    def settled(self) -> bool:
        """Return whether every request that was written has been taken and delivered."""
        totem, server = self.executive.totem, self.server
        for program in self.programs.values():
            program.write()
            program.read_answers()
        if any(program.waiting for program in self.programs.values() if program.conn in server.connections):
            return False
        if server.has_more or server.requests.stopped or server.closing:
            return False
        if any(conn.unread or conn.held or self.pending(conn) for conn in server.connections.values()):
            return False
        core = totem.core
        return (
            not totem.frames_waiting()
            and not totem.packer.staged
            and core.my_high_delivered == core.my_high_seq
            and not self.executive.sync.running
        )

    def pending(self, conn: Connection) -> int:
        return 0 if conn.close_reason is not None else conn.rings.request.pending()

    # Steps.

    def step(self, step: Step) -> None:
        program = self.programs.get(step.number)
        if program is None:
            if step.what == "connect":
                self.connect(step)
            return
        getattr(self, step.what)(program, step)
        self.serve()
        for _ in range(step.tokens):
            self.token()
            self.serve()
            self.rest()
        if step.settle:
            self.until(self.settled)

    def connect(self, step: Step) -> None:
        client = Client(self.service)
        size = CONNECT_REQUEST.size
        client.send(CONNECT_REQUEST.pack(ConnectRequest(CONNECT_ID, size, step.size)))
        self.opened_last = 0
        self.until(lambda: self.opened_last != 0)
        assert client.open_rings()
        self.programs[step.number] = program = ClientState(client, step.number)
        program.conn = self.opened_last
        program.waiting.append(join_request(GROUP, 100 + step.number))
        program.write()
        self.until(lambda: self.settled() and len(program.answers) == 1)

    def burst(self, program: ClientState, step: Step) -> None:
        program.waiting += program.messages(step.sizes, step.guarantees)
        program.write()

    def mixed(self, program: ClientState, step: Step) -> None:
        """Send multicasts interleaved with queries and invalid requests."""
        odd = itertools.cycle((LOCAL_GET, NO_CALL))
        for message in program.messages(step.sizes, step.guarantees):
            program.waiting += [message, next(odd)]
        program.write()

    def bytes_alone(self, program: ClientState, step: Step) -> None:
        """Announce requests that were never written."""
        program.client.send(bytes(len(step.sizes)))

    def late_bytes(self, program: ClientState, step: Step) -> None:
        """Write requests, and announce them only after the server has polled."""
        self.until(self.settled)
        program.waiting += program.messages(step.sizes, step.guarantees)
        before = len(program.waiting)
        program.write(announce=False)
        self.serve()
        for _ in range(before - len(program.waiting)):
            program.client.send(b"x")

    def read(self, program: ClientState, step: Step) -> None:
        program.read()

    def hang_up(self, program: ClientState, step: Step) -> None:
        """Disconnect with requests still in the ring."""
        self.until(self.settled)
        self.burst(program, step)
        program.client.sock.close()

    def corrupt(self, program: ClientState, step: Step) -> None:
        """Corrupt the chunk header in front of some valid requests."""
        self.until(self.settled)
        scribbler = program.client.scribblers[0]
        at = scribbler.read_point()
        program.waiting += program.messages(step.sizes, step.guarantees)
        program.write(announce=False)
        scribbler.chunk(at, 1 << 30, 0)
        program.client.send(b"x")
        program.waiting.clear()

    def corrupt_events(self, program: ClientState, step: Step) -> None:
        """Corrupt the event ring's read position."""
        self.until(self.settled)
        program.client.scribblers[2].truncate(True, 0)
        self.burst(program, step)

    def short(self, program: ClientState, step: Step) -> None:
        """Send valid requests and then one without a header, which closes the connection."""
        self.until(self.settled)
        program.waiting += [*program.messages(step.sizes[:20], step.guarantees[:20]), b"short"]
        program.write()
        program.waiting.clear()

    # Results.

    def result(self) -> dict[str, object]:
        """Return what must be equal on both sides; the order of clients and requests of closed ones may
        differ.
        """
        alive = self.server.connections
        return {
            "answers": {n: p.answers for n, p in self.programs.items() if p.conn in alive},
            "closed": sorted(self.closed_for),
            "requests": {conn.id: conn.stats.requests for conn in alive.values()},
            "responses": {conn.id: conn.stats.responses for conn in alive.values()},
            "queued": {conn.id: conn.stats.queued for conn in alive.values()},
            "told of nothing": self.server.stats.events_per_notification.counts[0],
            "cut off": self.server.stats.cut_off,
            "alive": sorted(alive),
            "closed so many": self.server.stats.closed,
        }

    def check(self) -> None:
        """Assert that each client got every message since it joined, once and in order."""
        alive = {n: p for n, p in self.programs.items() if p.conn in self.server.connections}
        for number, program in self.programs.items():
            assert number not in alive or program.announced == len(program.events)
            for sender, bodies in program.deliveries().items():
                if not isinstance(sender, bytes):
                    continue
                sent = [int(body.split()[1].rstrip(b".")) for body in bodies]
                assert sent == list(range(sent[0], sent[0] + len(sent)))
                if number in alive and (origin := alive.get(int(sender))) is not None:
                    assert sent[-1] == origin.sent - 1
                    assert origin is not program or sent[0] == 0


class Step(NamedTuple):
    """One action of a client, and the number of token visits that follow it."""

    what: str
    number: int
    sizes: list[int] = []  # noqa: RUF012
    guarantees: list[int] = []  # noqa: RUF012
    size: int = 0
    tokens: int = 0
    settle: bool = False


SIZES: tuple[Callable[[random.Random], list[int]], ...] = (
    lambda draw: [draw.randrange(20, 200) for _ in range(draw.randint(1, 8))],
    lambda draw: [draw.randrange(20, 60) for _ in range(draw.randint(40, 3 * REQUESTS_PER_TURN))],
    lambda draw: [draw.randrange(20, 6000) for _ in range(draw.randint(1, 60))],
    lambda draw: [3000] * draw.randint(20, 60),
    lambda draw: [30, draw.randrange(READ_BYTES_MAX - 200, 3 * READ_BYTES_MAX), 30],
)
ACTIONS = ("burst",) * 12 + ("mixed", "mixed", "bytes_alone", "late_bytes", "read", "read", "read")
ENDS = ("hang_up", "hang_up", "corrupt", "short", "corrupt_events")


def random_steps(seed: int) -> Iterator[Step]:
    """Yield a random sequence of steps for three or more clients."""
    draw = random.Random(seed)
    sizes_of: dict[int, int] = {}
    born = 0
    for _ in range(40):
        if len(sizes_of) < 3 or draw.random() < 0.05:
            born += 1
            # Either a ring that fills quickly, or one that takes requests of any length.
            sizes_of[born] = draw.choice((MESSAGE_SIZE_MIN, MESSAGE_SIZE, MESSAGE_SIZE))
            yield Step("connect", born, size=sizes_of[born])
            continue
        number = draw.choice(list(sizes_of))
        ends = draw.random() < 0.06
        what = draw.choice(ENDS if ends else ACTIONS)
        sizes = draw.choice(SIZES)(draw)
        if ends or what in ("late_bytes", "bytes_alone"):
            sizes = [draw.randrange(20, 100) for _ in range(draw.randint(1, 30))]
        # Longer requests would not fit in the ring.
        sizes = [min(size, sizes_of[number] - 200) for size in sizes]
        guarantees = [draw.choice((2, 2, 2, 3)) for _ in sizes]
        tokens = draw.choice((0, 0, 0, 1, 3))
        if ends:
            del sizes_of[number]
        yield Step(what, number, sizes, guarantees, 0, tokens, ends or draw.random() < 0.15)


@pytest.fixture(autouse=True)
def no_time_limits(monkeypatch: pytest.MonkeyPatch) -> None:
    """Remove the time limits of a turn, so that results do not depend on this machine's load."""
    monkeypatch.setattr(requests_module, "TURN_TIME", 60.0)
    monkeypatch.setattr(server_module, "CLOSING_TIME", 60.0)


@pytest.fixture
def sides() -> Iterator[tuple[Side, Side]]:
    """Yield one side that uses the compiled fast path and one that does not."""
    both = Side(compiled=True), Side(compiled=False)
    yield both
    for side in both:
        side.close()


def finish(side: Side) -> dict[str, object]:
    """Let all clients read everything, and return the side's result."""

    def read() -> bool:
        for program in side.programs.values():
            program.read()
        waits = any(not conn.idle() or conn.waiting() for conn in side.server.connections.values())
        return side.settled() and not waits

    side.until(read)
    return side.result()


@pytest.mark.tier("all", after=1)
@pytest.mark.parametrize("seed", range(12))
def test_random_client_activity_gives_the_same_results(seed: int, sides: tuple[Side, Side]) -> None:
    compiled, plain = sides
    for step in random_steps(seed):
        for side in sides:
            side.step(step)
    results = [finish(side) for side in sides]
    for key in results[0]:
        assert results[0][key] == results[1][key], key
    for side in sides:
        side.check()
    assert compiled.taken_compiled > 100
    assert plain.taken_compiled == 0
    assert all(side.seen["blocked"] and side.seen["stopped"] for side in sides)


def test_requests_without_queue_space_mostly_stay_in_their_rings(sides: tuple[Side, Side]) -> None:
    compiled, _ = sides
    for number in range(1, 5):
        compiled.step(Step("connect", number, size=MESSAGE_SIZE))
    for number in range(1, 5):
        program = compiled.programs[number]
        program.waiting += program.messages([15_000] * 25, [2] * 25)
        program.write()
    assert compiled.clients is not None
    taken, more = compiled.clients.poll(compiled.now)
    assert taken
    assert more
    held = [sum(map(len, conn.held)) for conn in compiled.server.connections.values()]
    assert 0 < sum(held) <= READ_BYTES_MAX
    finish(compiled)
    for program in compiled.programs.values():
        assert len(program.deliveries()[b"%d" % program.number]) == 25


def test_single_client_is_served_without_the_server(sides: tuple[Side, Side]) -> None:
    compiled, _ = sides
    compiled.step(Step("connect", 1, size=MESSAGE_SIZE))
    program = compiled.programs[1]
    assert compiled.clients is not None
    for _ in range(3):
        program.waiting += program.messages([30] * REQUESTS_PER_TURN, [2] * REQUESTS_PER_TURN)
        program.write()
        assert compiled.clients.poll(compiled.now) == (REQUESTS_PER_TURN, False)
        assert compiled.clients.poll(compiled.now) == (0, False)
        compiled.until(compiled.settled)
    compiled.step(Step("connect", 2, size=MESSAGE_SIZE))
    other = compiled.programs[2]
    other.client.sock.close()
    assert compiled.clients.poll(compiled.now) == (0, True)
    compiled.until(lambda: len(compiled.server.connections) == 1)
    assert compiled.clients.poll(compiled.now) == (0, False)


def test_query_after_multicasts_needs_no_queue_space(sides: tuple[Side, Side]) -> None:
    for side in sides:
        side.connect(Step("connect", 1, size=MESSAGE_SIZE))
        program = side.programs[1]
        conn = side.server.connections[program.conn]
        side.executive.admission.waiting_max = 0  # as if others had filled the queue
        program.waiting += [*program.messages([30], [2]), LOCAL_GET]
        program.write()
        side.serve()
        assert conn.stopped
        conn.held = conn.held[-1:]  # as if the multicast had taken the last free slot
        side.rest()
        program.read_answers()
        assert len(program.answers) == 2


def test_queries_are_answered_during_a_wait(sides: tuple[Side, Side]) -> None:
    side, _ = sides
    side.step(Step("connect", 1, size=MESSAGE_SIZE))
    program, clients = side.programs[1], side.clients
    assert clients is not None
    side.carry_out()
    program.waiting.append(LOCAL_GET)
    program.write()
    assert not clients.listen(0.001)
    program.read_answers()
    assert len(program.answers) == 2
    program.waiting += program.messages([20, 20], [2, 2])
    program.write()
    assert clients.listen(0.001)
    assert clients.poll(side.now) == (2, False)


@pytest.mark.parametrize("is_waiting", [False, True])
def test_request_is_not_handled_at_a_time_before_it_was_sent(sides: tuple[Side, Side], is_waiting) -> None:
    """The turn's time is old after a pause of the daemon. The store would then miss a write's deadline."""
    side, _ = sides
    side.step(Step("connect", 1, size=MESSAGE_SIZE))
    program, clients = side.programs[1], side.clients
    side.carry_out()
    sent_at = time.monotonic()
    program.waiting.append(LOCAL_GET)
    program.write()
    if is_waiting:
        assert not clients.listen(0.001)
    else:
        assert clients.poll(side.now) == (1, False)
    assert side.executive.now >= sent_at > side.now
