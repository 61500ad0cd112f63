"""Test support: checkpoint engines joined by a minimal total order, and clients for them."""

from __future__ import annotations

from collections import deque
from collections.abc import Iterable, Sequence
from typing import Any

from aisexec.config.types.options import ExecutiveOptions
from aisexec.icmap import text
from aisexec.services.base.messages import EXEC_HEADER
from aisexec.services.base.service import AnomalyError, Client
from aisexec.services.data.ckpt.engine import Ckpt
from aisexec.totem.types import Configuration, RingId
from aisexec_ipc.errors import CsError
from aisexec_ipc.layout import Buffer, ShortBufferError
from aisexec_ipc.layouts import ckpt as layouts
from aisexec_ipc.layouts.calls import BadMessageError
from aisexec_ipc.layouts.ckpt import CkptAttributes, CkptOpenFlag, CkptRequest, Vector
from aisexec_ipc.layouts.headers import RESPONSE_HEADER
from aisexec_ipc.layouts.sa import TIME_END, pack_name
from tests.unit.services.support import StageContext

EVERYTHING = CkptOpenFlag.READ | CkptOpenFlag.WRITE | CkptOpenFlag.CREATE
ATTRIBUTES = CkptAttributes(
    checkpoint_size=1 << 20,
    retention_duration=TIME_END,
    max_section_size=1 << 20,
    max_section_id_size=32,
    creation_flags=1,
    max_sections=1000,
)


class CkptContext(StageContext):
    """A context that queues multicasts, with a separate queue for those of a synchronisation."""

    def __init__(self, nodeid: int, now: float) -> None:
        super().__init__(nodeid)
        self.now = now
        self.ordinary: deque[bytes] = deque()
        self.urgent: deque[bytes] = deque()
        self.synchronising = False

    def multicast(self, parts: Sequence[Buffer], *, safe: bool = False) -> bool:
        queue = self.urgent if self.synchronising else self.ordinary
        if len(queue) >= self.room:
            return False
        queue.append(b"".join(parts))
        return True


class CkptNode:
    """One node's checkpoint engine."""

    def __init__(self, nodeid: int, now: float = 0.0, partition: str | None = None) -> None:
        """With a value of `partition`, the node has a quorum provider."""
        self.nodeid = nodeid
        self.context = CkptContext(nodeid, now)
        if partition is not None:
            self.context.options = ExecutiveOptions(votequorum=True)
            self.context.map.set("ckpt.partition", text(partition))
        self.ckpt = Ckpt(self.context)
        self.handlers = self.ckpt.messages()
        self.requests = self.ckpt.requests()
        self.anomalies: list[str] = []
        self.clients = 0

    def deliver(self, nodeid: int, message: bytes) -> None:
        """Dispatch a message as the daemon does, recording any anomaly."""
        entry = self.handlers.get(EXEC_HEADER.unpack(message).id & 0xFFFF)
        try:
            assert entry is not None
            assert len(message) >= entry.size
            entry.handler(nodeid, message)
        except (AnomalyError, BadMessageError, ShortBufferError) as error:
            self.anomalies.append(str(error))

    def content(self) -> dict[bytes, dict[bytes, bytes]]:
        """Return the data of all sections, by checkpoint name and section id."""
        return {
            one.name: {key: bytes(section.data or b"") for key, section in one.sections.items()}
            for one in self.ckpt.registry.table
        }


class Ring:
    """A set of nodes that deliver each other's messages in one order."""

    def __init__(
        self, *nodes: CkptNode, seq: int, synchronise: bool = True, quorate: bool = False
    ) -> None:
        self.nodes = nodes
        self.seq = seq
        self.quorate = quorate
        self.delivered = 0
        self.install()
        if synchronise:
            self.synchronise()

    def install(self) -> None:
        """Install the ring on all its nodes and start the synchronisation."""
        members = tuple(node.nodeid for node in self.nodes)
        for node in self.nodes:
            node.context.members = members
            node.context.aisexec_members = frozenset(members)
            node.context.synchronising = True
            node.ckpt.on_configuration(Configuration(True, members, (), (), RingId(min(members), self.seq)))
            node.context.quorate = self.quorate
            node.ckpt.on_quorum_changed()
            node.ckpt.sync_init((), members, RingId(min(members), self.seq))

    def synchronise(self) -> None:
        """Run the synchronisation to its end."""
        unfinished = list(self.nodes)
        while unfinished:
            unfinished = [node for node in unfinished if not node.ckpt.sync_process()]
            self.step(urgent=True)
        while self.step(urgent=True):
            pass
        for node in self.nodes:
            node.ckpt.sync_activate()
        for node in self.nodes:
            node.context.synchronising = False
            node.ckpt.on_synchronised()

    def abort_sync(self, steps: int, hearing: Sequence[CkptNode]) -> None:
        """Run some steps of the synchronisation, then deliver one last round to `hearing` only."""
        for _ in range(steps):
            for node in self.nodes:
                node.ckpt.sync_process()
            self.step(urgent=True)
        self.nodes = tuple(node for node in self.nodes if node in hearing)
        self.step(urgent=True)

    def step(self, *, urgent: bool = False) -> bool:
        """Simulate one token rotation, with one message per node. Return False if there was nothing to send.
        """
        some = False
        for sender in self.nodes:
            queue = sender.context.urgent if urgent else sender.context.ordinary
            if queue:
                some = True
                self.deliver_to_all(sender.nodeid, queue.popleft())
            if not urgent and sender.ckpt.wants_token:
                sender.ckpt.on_token_passed()
        for node in self.nodes:
            node.context.pass_time(0)
        return some or any(not urgent and node.context.ordinary for node in self.nodes)

    def deliver_to_all(self, nodeid: int, message: bytes) -> None:
        self.delivered += 1
        for node in self.nodes:
            node.deliver(nodeid, message)

    def run(self) -> None:
        """Rotate the token until no node has anything to send."""
        while self.step():
            pass

    def pass_time(self, seconds: float) -> None:
        """Advance all clocks, then run the ring."""
        for node in self.nodes:
            node.context.pass_time(seconds)
        self.run()


class Program:
    """A client of one node. Its calls run `ring` until they are answered."""

    def __init__(self, ring: Ring, node: CkptNode) -> None:
        self.ring = ring
        self.node = node
        node.clients += 1
        self.client = Client(node.clients, 100, 0, 0)
        node.ckpt.on_connected(self.client)
        self.last = 0

    def send(self, request: CkptRequest, *parts: Buffer) -> None:
        """Submit a request, with the size in its header corrected."""
        message = bytearray(b"".join(parts))
        message[8:12] = len(message).to_bytes(4, "little")
        self.node.requests[request].handler(self.client, bytes(message))

    def answers(self) -> list[bytes]:
        """Return all responses so far."""
        return [message for client, message in self.node.context.answers if client == self.client.id]

    def call(self, request: CkptRequest, *parts: Buffer) -> bytes:
        """Submit a request, run the ring and return the response."""
        before = len(self.answers())
        self.send(request, *parts)
        self.ring.run()
        found = self.answers()[before:]
        assert len(found) == 1, f"{request!r} has {len(found)} answers"
        assert RESPONSE_HEADER.unpack(found[0]).id == request
        assert RESPONSE_HEADER.unpack(found[0]).size == len(found[0])
        return found[0]

    def error(self, request: CkptRequest, *parts: Buffer) -> CsError:
        """Make a call and return only its error code."""
        return CsError(RESPONSE_HEADER.unpack(self.call(request, *parts)).error)

    def open_request(
        self,
        name: bytes,
        flags: int = EVERYTHING,
        attributes: CkptAttributes = ATTRIBUTES,
        request: CkptRequest = CkptRequest.CHECKPOINT_OPEN,
    ) -> bytes:
        self.last += 1
        fields = layouts.CkptOpenRequest(request, 0, 77, attributes, self.last, flags, pack_name(name))
        return layouts.CKPT_OPEN_REQUEST.pack(fields)

    def open(self, name: bytes, flags: int = EVERYTHING, attributes: CkptAttributes = ATTRIBUTES) -> int:
        """Open a checkpoint and return its handle number."""
        request = self.open_request(name, flags, attributes)
        assert self.error(CkptRequest.CHECKPOINT_OPEN, request) == CsError.OK
        return self.last

    def numbered(self, request: CkptRequest, checkpoint: int) -> CsError:
        """Make a call whose only argument is the handle number."""
        return self.error(request, checkpoint_request(request, checkpoint))

    def close(self, checkpoint: int) -> CsError:
        return self.numbered(CkptRequest.CHECKPOINT_CLOSE, checkpoint)

    def unlink(self, name: bytes) -> CsError:
        request = layouts.CkptUnlinkRequest(CkptRequest.CHECKPOINT_UNLINK, 0, pack_name(name))
        return self.error(CkptRequest.CHECKPOINT_UNLINK, layouts.CKPT_UNLINK_REQUEST.pack(request))

    def create(
        self, checkpoint: int, key: bytes, data: bytes = b"", expiration: int = TIME_END
    ) -> tuple[CsError, bytes]:
        """Create a section, and return the error code and the section's id."""
        answer = self.call(CkptRequest.SECTION_CREATE, create_request(checkpoint, key, data, expiration))
        error = CsError(RESPONSE_HEADER.unpack(answer).error)
        return error, answer[layouts.CKPT_SECTION_CREATE_RESPONSE.size :]

    def section(self, request: CkptRequest, checkpoint: int, key: bytes, expiration: int = 0) -> CsError:
        """Make a SECTION_DELETE or EXPIRATION_TIME_SET call."""
        head = layouts.CkptSectionRequest(request, 0, expiration, checkpoint, len(key))
        return self.error(request, layouts.CKPT_SECTION_REQUEST.pack(head), key)

    def overwrite(self, checkpoint: int, key: bytes, data: bytes) -> CsError:
        return self.error(CkptRequest.OVERWRITE, overwrite_request(checkpoint, key, data))

    def write(self, checkpoint: int, *vectors: tuple[bytes, int, bytes]) -> tuple[CsError, int]:
        """Write vectors of section id, offset and data. Return the error code and the failing vector's index.
        """
        elements = [Vector(key, offset, len(data), len(data), data) for key, offset, data in vectors]
        answer = self.call(CkptRequest.WRITE, *layouts.pack_vectors(CkptRequest.WRITE, checkpoint, elements))
        response = layouts.CKPT_WRITE_RESPONSE.unpack(answer)
        return CsError(response.error), response.erroneous_vector

    def read(self, checkpoint: int, *vectors: tuple[bytes, int, int]) -> Any:
        """Read vectors of section id, offset and size. Return their data, or the error code and failing
        index.
        """
        elements = [Vector(key, offset, size, size) for key, offset, size in vectors]
        answer = self.call(CkptRequest.READ, *layouts.pack_vectors(CkptRequest.READ, checkpoint, elements))
        return read_answer(answer)

    def value(self, checkpoint: int, key: bytes) -> Any:
        """Read a whole section."""
        return self.read(checkpoint, (key, 0, 1 << 40))[0]

    def status(self, checkpoint: int) -> layouts.CkptStatusResponse:
        answer = self.call(CkptRequest.STATUS_GET, checkpoint_request(CkptRequest.STATUS_GET, checkpoint))
        return layouts.CKPT_STATUS_RESPONSE.unpack(answer)

    def die(self) -> None:
        self.node.ckpt.on_disconnected(self.client)


def checkpoint_request(request: CkptRequest, checkpoint: int) -> bytes:
    return layouts.CKPT_CHECKPOINT_REQUEST.pack(layouts.CkptCheckpointRequest(request, 0, checkpoint))


def create_request(checkpoint: int, key: bytes, data: bytes = b"", expiration: int = TIME_END) -> bytes:
    head = layouts.CkptSectionCreateRequest(
        CkptRequest.SECTION_CREATE, 0, expiration, len(data), checkpoint, len(key), len(data)
    )
    return layouts.CKPT_SECTION_CREATE_REQUEST.pack(head) + key + data


def overwrite_request(checkpoint: int, key: bytes, data: bytes) -> bytes:
    size = layouts.CKPT_OVERWRITE_REQUEST.size + len(key) + len(data)
    head = layouts.CkptOverwriteRequest(
        CkptRequest.OVERWRITE, size, len(data), checkpoint, len(key), len(data)
    )
    return layouts.CKPT_OVERWRITE_REQUEST.pack(head) + key + data


def take_request(checkpoint: int, key: bytes) -> bytes:
    head = layouts.CkptSectionRequest(CkptRequest.TAKE_SECTION, 0, 0, checkpoint, len(key))
    return layouts.CKPT_SECTION_REQUEST.pack(head) + key


def read_answer(answer: bytes) -> Any:
    response = layouts.CKPT_READ_RESPONSE.unpack(answer)
    if response.error != CsError.OK:
        return CsError(response.error), response.erroneous_vector
    at = layouts.CKPT_READ_RESPONSE.size
    results = [
        layouts.CKPT_READ_RESULT.unpack(answer, at + index * layouts.CKPT_READ_RESULT.size)
        for index in range(response.vector_count)
    ]
    at += len(results) * layouts.CKPT_READ_RESULT.size
    data = []
    for result in results:
        data.append(answer[at : at + result.read_size])
        at += result.read_size
    assert at == len(answer)
    return data


def agree(nodes: Iterable[CkptNode]) -> bool:
    """Return True if all nodes have the same complete content and no anomalies."""
    listed = list(nodes)
    contents = [node.content() for node in listed]
    complete = all(checkpoint.incoming is None for node in listed for checkpoint in node.ckpt.registry.table)
    return (
        complete
        and all(content == contents[0] for content in contents)
        and not any(node.anomalies for node in listed)
    )
