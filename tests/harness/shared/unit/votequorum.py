"""The votequorum service of one node, in rings that a test controls."""

from __future__ import annotations

from typing import Any

from aisexec.config.types.quorum import QuorumOptions
from aisexec.services.base.messages import (
    VOTE_NODE_INFO,
    VOTE_RECONFIGURE,
    ExecHeader,
    VoteNodeInfo,
    VoteReconfigure,
    exec_id,
)
from aisexec.services.corosync.quorum import Quorum
from aisexec.services.corosync.votequorum.engine import (
    NODEINFO,
    RECONFIGURE,
    VoteQuorum,
)
from aisexec.services.corosync.votequorum.state import Flag
from aisexec.totem.types import RingId
from tests.unit.services.support import StageContext


class Node:
    """The votequorum service of node 1, in rings that the test controls."""

    def __init__(self, expected: int, **options: Any) -> None:
        self.context = StageContext(1)
        self.quorum = Quorum(self.context, provider=True)
        self.service = VoteQuorum(
            self.context, self.quorum, QuorumOptions(expected_votes=expected, **options)
        )
        self.ballot = self.service.ballot
        self.seq = 1
        self.members: tuple[int, ...] = ()
        self.service.start()

    def ring(self, *members: int, flags: int = 0, expected: int | None = None, votes: int = 1) -> None:
        """Install and synchronise a ring whose other members announce these flags and votes."""
        self.seq += 4
        self.service.sync_init([n for n in self.members if n in members], members, RingId(1, self.seq))
        self.members = members
        self.context.sent.clear()
        assert self.service.sync_process()
        for message in self.context.sent:
            self.deliver(1, NODEINFO, message)
        for n in members:
            if n != 1:
                self.info(n, flags=flags, expected=expected, votes=votes)
                self.info(0, sender=n, votes=0)
        self.service.sync_activate()

    def info(
        self,
        nodeid: int,
        *,
        flags: int = 0,
        expected: int | None = None,
        votes: int = 1,
        sender: int | None = None,
    ) -> None:
        header = ExecHeader(exec_id(5, NODEINFO), VOTE_NODE_INFO.size)
        wanted = self.ballot.us.expected_votes if expected is None else expected
        message = VOTE_NODE_INFO.pack(VoteNodeInfo(header, nodeid, votes, wanted, flags))
        self.deliver(nodeid if sender is None else sender, NODEINFO, message)

    def reconfigure(self, param: int, value: int, nodeid: int = 1) -> None:
        header = ExecHeader(exec_id(5, RECONFIGURE), VOTE_RECONFIGURE.size)
        self.deliver(2, RECONFIGURE, VOTE_RECONFIGURE.pack(VoteReconfigure(header, nodeid, value, param)))

    def deliver(self, sender: int, function: int, message: bytes) -> None:
        self.service.messages()[function].handler(sender, message)

    @property
    def state(self) -> tuple[int, bool]:
        assert self.ballot.quorate == self.quorum.quorate
        return self.ballot.quorum, self.ballot.quorate

    def announced(self) -> Flag:
        self.context.sent.clear()
        self.service.send_nodeinfo(1)
        return Flag(VOTE_NODE_INFO.unpack(self.context.sent[-1]).flags)
