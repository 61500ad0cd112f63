"""A virtual network whose nodes authenticate their frames, as with `secauth: on`."""

from __future__ import annotations

from collections.abc import Sequence

from aisexec.net.crypto import Sealer
from aisexec.net.crypto_models import cipher_maker
from aisexec.net.keys import Keys
from aisexec.net.sealed_frame import Algorithm
from aisexec_tools.sim.cluster.network import Network
from aisexec_tools.sim.cluster.node import Node

KEYS = Keys(b"the key of a simulated cluster", cipher_maker(Algorithm.HMAC_SHA256))
"""The cluster's keys. Frames are only authenticated, since the simulator has no eavesdropper."""


class SealedNode(Node):
    """A node that verifies frames when it reads them, so frames that waited too long may be rejected."""

    world: SealedNetwork
    sealer: Sealer

    def start(self) -> None:
        """Start the node with a fresh session."""
        if not self.up:
            self.sealer = Sealer(KEYS, self.nodeid, self.options.addresses, self.world.random.randbytes)
        super().start()

    def opened(self, frames: Sequence[tuple[bytes, str]]) -> list[tuple[bytes, str]]:
        """Return the authentic, recent frames among the datagrams."""
        now = self.local(self.world.now)
        opened = []
        for datagram, sender in frames:
            own = sender == self.world.names[self.nodeid]
            frame = datagram if own else self.sealer.open(datagram, now)
            if isinstance(frame, bytes):
                opened.append((frame, sender))
            self._reply()
        self.sealer.challenge_silent(now)
        self._reply()
        return opened

    def _reply(self) -> None:
        replies, self.sealer.replies = self.sealer.replies, []
        for target, datagram in replies:
            self.world.carry(self.nodeid, target, datagram)


class SealedNetwork(Network):
    """A network of authenticating nodes. A node's frames to itself are not sealed."""

    nodes: dict[int, SealedNode]  # type: ignore[assignment]  # the same, and more
    node_type = SealedNode

    def unicast(self, source: int, target: int, frame: bytes) -> None:
        if target != source:
            node = self.nodes[source]
            frame = node.sealer.seal(frame, node.local(self.now), target)
        super().unicast(source, target, frame)

    def broadcast(self, source: int, frame: bytes) -> None:
        node = self.nodes[source]
        super().broadcast(source, node.sealer.seal(frame, node.local(self.now)))

    def carry(self, source: int, target: int, datagram: bytes) -> None:
        """Send a handshake datagram without sealing it again. It needs no learned address, as it is a reply.
        """
        self._transmit(source, target, datagram)
