"""A model of a replicated database on a simulated cluster, which detects lost rows."""

from __future__ import annotations

import re

from aisexec.config.types.quorum import DeviceOptions, QuorumOptions
from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts import amf
from aisexec_ipc.layouts.amf import Operation
from aisexec_ipc.layouts.headers import RESPONSE_HEADER
from aisexec_ipc.layouts.sa import pack_name
from aisexec_tools.sim.cluster.arbiter import Arbiter
from tests.harness.failover import NAMES, Failover
from tests.harness.shared.sim.amf_promotion import DB, promoted
from tests.harness.shared.sim.configurations import FENCE, TWO

DEVICE = DeviceOptions(
    votes=1, timeout=round(Arbiter.TRUST * 1000), sync_timeout=round(Arbiter.SILENCE * 2000)
)
CLUSTERS = {
    "two": (2, {}, TWO),
    "fenced": (2, FENCE, TWO),
    "device": (2, {}, QuorumOptions(device=DEVICE)),
    "three": (3, {}, QuorumOptions()),
}

SETTLING = 9
"""Seconds that suffice for any failover, including the delay of a fence race."""


class RowsLostError(AssertionError):
    """A promoted replica lacks an acknowledged row."""


class Database:
    """A cluster with a model of synchronous replication, a client that writes, and an operator.

    As the pgsql agent does, the primary continues without a replica once it has set an attribute for it.
    The scores are arbitrary, so only the cluster keeps a stale replica from being promoted.
    """

    def __init__(self, kind, service=DB):
        count, keys, quorum = CLUSTERS[kind]
        self.cluster = Failover(service, count, keys, quorum=quorum).start()
        self.rows = {name: set() for name in NAMES[:count]}
        self.acknowledged = set()
        self.is_cut = False
        self._synchronous = {}
        assert self.cluster.wait(lambda: self.cluster.running("db", "address"), 20)
        (self.first,) = self.primaries
        self.others = [name for name in self.rows if name != self.first]
        self.work(2)

    @property
    def primaries(self):
        return promoted(self.cluster)

    def work(self, seconds):
        """Let the client write and the operator act, once a second."""
        for _ in range(seconds):
            self.cluster.pass_time(1)
            self._synchronous = {name: self._synchronous.get(name, set()) for name in self.primaries}
            for name in self._synchronous:
                self._write(name)
            if not self.primaries:
                self._follow_advice()

    def _write(self, primary):
        if lost := self.acknowledged - self.rows[primary]:
            raise RowsLostError(f"{primary} lacks {len(lost)} of {len(self.acknowledged)} rows")
        following = set() if self.is_cut else set(self.cluster.running("db", "pgsql")) - {primary}
        synchronous = self._synchronous[primary]
        synchronous -= {name for name in sorted(synchronous - following) if self.disconnect(primary, name)}
        synchronous |= following
        if synchronous == following:
            row = len(self.acknowledged)
            self.rows[primary].add(row)
            self.rows |= {name: set(self.rows[primary]) for name in following}
            self.acknowledged.add(row)

    def disconnect(self, primary, replica):
        """Return True if the primary's agent could mark the replica, which needs a ring without it."""
        if NAMES.index(replica) + 1 in self.cluster.engine(primary).table.present:
            return False
        name, value, layout = b"data-status", b"DISCONNECT", amf.AMF_ATTRIBUTE_REQUEST
        head = amf.AmfRequest.ATTRIBUTE, layout.size + len(name) + len(value), amf.AttributeOperation.WRITE
        fields = *head, amf.Scope.NODE_PERMANENT, len(name), len(value), pack_name(replica.encode())
        answer = self.cluster.ask(layout.pack(layout.cls(*fields)) + name + value, primary)
        return bool(answer) and RESPONSE_HEADER.unpack(answer).error == CsError.OK

    def _follow_advice(self):
        for name in self.rows:
            if self.cluster.node(name).serving:
                for node in set(
                    re.findall(r"aisctl node confirm-off (\w+)", self.why(name))
                ):
                    if not self.cluster.node(node).powered:
                        self.cluster.order(Operation.GONE, node, at=name)

    def why(self, name):
        return "\n".join(self.cluster.why("db", name))

    def switch(self, *names, seconds=SETTLING):
        """Cut the power of each node that has power, boot each other one, and work after each step."""
        for name in names:
            node = self.cluster.node(name)
            (node.power_off if node.powered else node.power_on)()
            self.work(seconds)

    def recover(self):
        """Boot all nodes, and check that the database accepts writes again."""
        for name in self.rows:
            self.cluster.node(name).power_on()
        self.work(SETTLING)
        before = len(self.acknowledged)
        self.work(2)
        assert len(self.acknowledged) > before, self.why(self.first)
