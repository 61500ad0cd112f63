"""A simulated cluster that a test drives directly, for cases that a plan cannot express."""

from collections import defaultdict, deque

from aisexec.node.executive import ExecutiveOptions
from aisexec.totem.settings import Settings
from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts import cpg
from aisexec_ipc.layouts.headers import RESPONSE_HEADER
from aisexec_tools.sim.cluster.history import Delivered
from aisexec_tools.sim.cluster.network import Fault, Network
from aisexec_tools.sim.cluster.run import DEFAULTS
from aisexec_tools.sim.cluster.settling import have_same_position, is_synchronised
from aisexec_tools.sim.cluster.watched import GROUP_SIMULATION
from aisexec_tools.sim.plans.plan import NetworkProfile
from aisexec_tools.sim.programs.program import Pending, Program
from tests.harness.requests import fragment_request, join_request, leave_request, mcast_request

FAST = Settings(**DEFAULTS)
EVENTS_MAX = 20_000_000


class Cluster(Network):
    def __init__(self, nodeids, seed=0, settings=FAST, options=None):
        profile = NetworkProfile(latency=0.00005, spread=0.00035)
        super().__init__(tuple(nodeids), seed, settings, profile, options or ExecutiveOptions(), traced=True)
        self.drop = None
        """An optional filter that gets (source, target, frame) and returns True to drop the frame."""
        self.delivered = defaultdict(list)
        """For each nodeid, the (sender, text) of the delivered test messages."""
        self.record = self._note
        self._sent = set()

    def _note(self, record):
        self.history.records.append(record)
        if isinstance(record, Delivered):
            text = self.history.messages[record.message]
            if text in self._sent:
                self.delivered[record.incarnation[0]].append((record.sender, text))

    def _transmit(self, source, target, frame):
        if self.drop is None or not self.drop(source, target, frame):
            super()._transmit(source, target, frame)

    def say(self, nodeid, text, *, safe=False):
        """Multicast directly through Totem. Return False if the send queue is full."""
        self._sent.add(text)
        taken = self.totem(nodeid).submit(GROUP_SIMULATION, [text], safe=safe)
        self.nodes[nodeid].carry_out()
        return taken

    def hear(self, nodeid, *frames, sender="10.0.0.66"):
        """Inject frames into a node's sockets."""
        process = self.nodes[nodeid].process
        process.frames += [(frame, sender) for frame in frames]
        process.advance()

    def totem(self, nodeid):
        return self.nodes[nodeid].executive.totem

    def log(self, nodeid):
        return [
            mark.text
            for _, mark in self.history.marks
            if mark.kind == "log" and mark.incarnation[0] == nodeid
        ]

    def connect(self, nodeid, pid):
        """Connect a CPG client."""
        return self.admit(self.nodes[nodeid], pid, cpg.SERVICE_NAME, Client)

    def admit(self, node, pid, service, kind):
        """Connect a client of class `kind` and return it once it is admitted."""
        known = set(node.clients.programs)
        node.clients.connect(pid, service)
        assert self.wait(lambda: node.clients.programs.keys() - known, 10.0), "it is not let in"
        client = max(node.clients.programs)
        before = node.clients.programs[client]
        program = node.clients.programs[client] = kind(self, node.incarnation, client, pid)
        program.woken = before.woken
        return program

    # Faults.

    def partition(self, *sides):
        self.heal()
        self.faults.append(Fault(loss=1.0, sides={n: at for at, side in enumerate(sides, 1) for n in side}))

    def lose(self, probability):
        self.faults.append(Fault(loss=probability))

    def heal(self):
        self.drop = None
        self.faults.clear()

    # Time.

    def pass_time(self, seconds):
        self.run(self.now + seconds, EVENTS_MAX)

    def wait(self, condition, within):
        """Run until the condition holds. Return False after `within` virtual seconds."""
        return condition() or self.run(self.now + within, EVENTS_MAX, condition)

    def is_synchronised(self, members):
        """Return True if these nodes form one synchronised ring and have delivered the same messages."""
        members = tuple(sorted(members))
        nodes = [self.nodes[n] for n in members]
        return all(is_synchronised(node, members) for node in nodes) and have_same_position(nodes)

    def settle(self, members, within=30.0):
        if not self.wait(lambda: self.is_synchronised(members), within):
            states = {n: (self.totem(n).core.state, self.totem(n).members, self.log(n)[-6:]) for n in members}
            raise AssertionError(f"no ring of {members} after {within} s: {states}")


class Client(Program):
    """A CPG client that sends arbitrary requests, valid or not, and records what it receives."""

    service = cpg.SERVICE_NAME

    def __init__(self, cluster, incarnation, client, pid):
        super().__init__(cluster, incarnation, client, pid)
        self.cluster = cluster
        self.node = cluster.nodes[incarnation[0]]
        self.answers = deque()
        self.history = []
        """("D", sender, message), ("P", sender, place, fragment, size of the whole), ("V", members, left,
        joined), ("T", ring id, members)."""
        self.closed = ""

    def send(self, request):
        self.want(Pending("", request, answered=False))
        self.node.carry_out()

    def call(self, request):
        self.send(request)
        assert self.cluster.wait(lambda: self.answers or self.closed, 10.0), "no answer"
        return self.answers.popleft() if self.answers else b""

    def error(self, request):
        return CsError(RESPONSE_HEADER.unpack(self.call(request)).error)

    def join(self, group, flags=0):
        return self.error(join_request(group, self.pid, flags))

    def leave(self, group):
        return self.error(leave_request(group, self.pid))

    def mcast(self, message):
        self.send(mcast_request(message))

    def fragment(self, place, fragment, total):
        return self.error(fragment_request(place, fragment, total))

    def exit(self):
        self.node.clients.close(self, "exit")

    @property
    def messages(self):
        return [event[2] for event in self.history if event[0] == "D"]

    @property
    def views(self):
        return [event[1:] for event in self.history if event[0] == "V"]

    @property
    def members(self):
        return list(self.views[-1][0]) if self.views else []

    # Callbacks from the node.

    def answer(self, message):
        self.answers.append(message)

    def ended(self, how):
        self.closed = how

    def event(self, event):
        match RESPONSE_HEADER.unpack(event).id:
            case cpg.CpgEvent.CONFCHG:
                change = cpg.unpack_confchg(event)
                members = tuple((a.nodeid, a.pid) for a in change.members)
                self.history.append(("V", members, tuple(change.left), tuple(change.joined)))
            case cpg.CpgEvent.DELIVER:
                head, body = cpg.DELIVER_EVENT.unpack(event), event[cpg.DELIVER_EVENT.size :]
                self.history.append(("D", (head.nodeid, head.pid), body))
            case cpg.CpgEvent.PARTIAL_DELIVER:
                head, body = cpg.PARTIAL_DELIVER_EVENT.unpack(event), event[cpg.PARTIAL_DELIVER_EVENT.size :]
                self.history.append(("P", (head.nodeid, head.pid), head.type, body, head.msglen))
            case cpg.CpgEvent.TOTEM_CONFCHG:
                ring = cpg.unpack_totem_confchg(event)
                self.history.append(("T", (ring.ring_nodeid, ring.ring_seq), ring.members))


def formed(nodeids, seed=0, *, within=30.0, **more):
    """Return a cluster whose nodes are all started and in one ring."""
    cluster = Cluster(nodeids, seed, **more)
    for node in cluster.nodes.values():
        node.start()
    cluster.settle(nodeids, within)
    return cluster


def joined(net, *places):
    """Connect a client for each (nodeid, pid), and wait until all see each other in one group."""
    programs = [net.connect(*place) for place in places]
    for program in programs:
        assert program.join(b"g") is CsError.OK
    until(net, lambda: all(program.members == sorted(places) for program in programs))
    return programs


def until(net, condition):
    """Wait for the condition. On timeout, fail with the last events of each CPG client."""
    assert net.wait(condition, 20.0), [
        program.history[-4:] for node in net.nodes.values() for program in node.clients.programs.values()
    ]
