"""A simulated cluster that runs the services of an amf.conf, with helpers for admin commands and queries."""

from __future__ import annotations

from dataclasses import replace

from aisexec.config.amf.grammar import parse
from aisexec.config.amf.load import build_cluster
from aisexec.config.model import Node
from aisexec.config.problems import Problems
from aisexec.config.types.quorum import QuorumOptions
from aisexec.icmap import u32
from aisexec.node.executive import ExecutiveOptions
from aisexec.services.failover.amf.engine import Amf
from aisexec_ipc.errors import CsError
from aisexec_ipc.history import read_events
from aisexec_ipc.layouts import amf
from aisexec_ipc.layouts.amf import AmfNotice, AmfRequest, Callbacks, GroupChange, HaState, Readiness
from aisexec_ipc.layouts.headers import RESPONSE_HEADER
from aisexec_ipc.layouts.sa import pack_name
from aisexec_ipc.status.health import read_pages
from aisexec_tools.sim.cluster.history import Notified
from aisexec_tools.sim.programs.program import Pending
from tests.harness.simulated import FAST, Client, Cluster

NAMES = ("alpha", "beta", "gamma", "delta", "epsilon", "zeta", "eta", "theta")


def described(text, count, without=""):
    """Parse an amf.conf for a cluster of `count` nodes."""
    problems = Problems()
    listed = [Node(n, f"192.0.2.{n}", name) for n, name in enumerate(NAMES[:count], start=1)]
    listed = [node for node in listed if node.name != without]
    cluster = build_cluster(parse(text.encode(), "amf.conf", problems), listed, problems)
    accepted = "unfenced_takeover = yes:", " both mount ", " are tested"
    assert all(any(text in str(found) for text in accepted) for found in problems.found), problems.found
    return cluster


NEEDED = Callbacks.TERMINATE | Callbacks.CSI_SET | Callbacks.CSI_REMOVE


class Failover(Cluster):
    """A cluster whose nodes are addressed by name; alpha is node 1."""

    def __init__(self, text, nodes=3, keys=(), settings=FAST, quorum=QuorumOptions()):  # noqa: B008
        """Create the cluster. `keys` are extra cmap keys; `quorum` is None for no quorum provider."""
        times = {
            f"runtime.config.totem.{name}": u32(round(getattr(settings, name) * 1000))
            for name in ("token", "consensus", "early_token", "lease")
        }
        options = ExecutiveOptions(
            votequorum=quorum is not None,
            quorum=replace(quorum or QuorumOptions(), expected_votes=nodes),
            amf=described(text, nodes),
            keys={**times, **dict(keys)},
            addresses={n: f"192.0.2.{n}" for n in range(1, nodes + 1)},
        )
        self.count = nodes
        self._found = {}
        """For each component of a service, the number of records read, and whether it runs on each node."""
        super().__init__(range(1, nodes + 1), 1, settings, options)

    def with_own_files(self):
        """Make each node use its own amf.conf, even if the files differ."""
        for node in self.nodes.values():
            node.uses_own_file = True
        return self

    def start(self, within=30.0):
        for node in self.nodes.values():
            node.start()
        self.settle(self.nodes, within)
        return self

    def node(self, name):
        return self.nodes[NAMES.index(name) + 1]

    def engine(self, name="alpha"):
        return self.node(name).executive.services[Amf.id]

    def running(self, service, component="program"):
        """Return the nodes on which the guards report the component as running."""
        # A wait asks after every event, so only the new records are read.
        records = self.history.records
        read, found = self._found.get((service, component), (0, {}))
        self._found[service, component] = len(records), found
        for record in records[read:]:
            if isinstance(record, Notified) and record.event in ("runs", "ended"):
                name = record.content[0]
                if name.startswith(f"safComp={component},") and name.endswith(f"safApp={service}"):
                    found[NAMES[record.incarnation[0] - 1]] = record.event == "runs"
        return [name for name, runs in found.items() if runs]

    def runs(self, service, *names, within=20.0):
        """Wait until the service runs on exactly these nodes. Return False on timeout."""
        return self.wait(lambda: sorted(self.running(service)) == sorted(names), within)

    def conf(self, text, *names):
        """Set the amf.conf that the given nodes, by default all, read next."""
        for name in names or NAMES[: self.count]:
            node = self.node(name)
            node.options = replace(node.options, amf=described(text, self.count))

    def reload(self, text, *names, at="alpha"):
        """Give the named nodes, by default all, a new amf.conf and reload the cluster."""
        self.conf(text, *names)
        node = self.node(at)
        done = []
        node.executive.services[16].request(done.append)
        node.carry_out()
        assert self.wait(lambda: done, 10.0)
        assert done == [CsError.OK]

    # Admin commands and queries.

    def ask(self, request, name="alpha"):
        node = self.node(name)
        program = self.admit(node, 4000, amf.SERVICE_NAME, Client)
        answer = program.call(request)
        program.exit()
        return answer

    def order(self, operation, entity, node="", *, at="alpha"):
        """Send an admin command. Return "OK" or the reason for its refusal."""
        layout, names = amf.AMF_ENTITY_REQUEST, [pack_name(name.encode()) for name in (entity, node)]
        request = amf.AmfEntityRequest(AmfRequest.ADMIN, layout.size, operation, *names)
        answer = self.ask(layout.pack(request), at)
        error = CsError(RESPONSE_HEADER.unpack(answer).error)
        return "OK" if error is CsError.OK else answer[amf.AMF_TEXT_RESPONSE.size :].decode()

    def why(self, entity, at="alpha"):
        layout = amf.AMF_ENTITY_REQUEST
        names = pack_name(entity.encode()), pack_name(b"")
        answer = self.ask(layout.pack(amf.AmfEntityRequest(AmfRequest.WHY, layout.size, 0, *names)), at)
        return answer[amf.AMF_TEXT_RESPONSE.size :].decode().splitlines()

    def rows(self, request=AmfRequest.LIST, entity="", at="alpha"):
        layout, rows = amf.AMF_LIST_REQUEST, []
        while True:
            asked = amf.AmfListRequest(request, layout.size, len(rows), pack_name(entity.encode()))
            answer = self.ask(layout.pack(asked), at)
            rows += amf.unpack_rows(answer)
            if not amf.AMF_LIST_RESPONSE.unpack(answer).left:
                return rows

    def health(self, at="alpha"):
        """Return the cluster's health as a client of this node reads it."""
        layout = amf.AMF_LIST_REQUEST

        def page(skip):
            asked = amf.AmfListRequest(AmfRequest.HEALTH, layout.size, skip, pack_name(b""))
            return self.ask(layout.pack(asked), at)[amf.AMF_TEXT_RESPONSE.size :]

        return read_pages(page)

    def read_events(self, entity="", at="alpha"):
        """Return the history as a client of this node reads it, oldest first."""
        layout = amf.AMF_LIST_REQUEST

        def page(skip):
            asked = amf.AmfListRequest(AmfRequest.EVENTS, layout.size, skip, pack_name(entity.encode()))
            return self.ask(layout.pack(asked), at)[amf.AMF_TEXT_RESPONSE.size :]

        return read_events(page)

    def what_if(self, *names):
        layout = amf.AMF_WHAT_IF_REQUEST
        nodes = b"".join((NAMES.index(name) + 1).to_bytes(4, "little") for name in names)
        head = layout.pack(amf.AmfWhatIfRequest(AmfRequest.WHAT_IF, layout.size + len(nodes), 0, len(names)))
        return list(amf.unpack_rows(self.ask(head + nodes)))

    # Components.

    def component(self, name, node, *, callbacks=NEEDED):
        """Connect a client that registers as the named component."""
        node = self.node(node)
        self._pids = getattr(self, "_pids", 5000) + 1
        program = self.admit(node, self._pids, amf.SERVICE_NAME, Component)
        program.name = program.component = name
        program.error = program.register(callbacks)
        return program


class Component(Client):
    """An SA-aware component that records its callbacks and responds unless `hangs` is set."""

    def __init__(self, *arguments):
        super().__init__(*arguments)
        self.callbacks = []
        self.owed = []
        self.hangs = False

    def register(self, callbacks=NEEDED, proxy=""):
        return self._about(AmfRequest.REGISTER, callbacks, proxy)

    def unregister(self):
        return self._about(AmfRequest.UNREGISTER)

    def clear_error(self):
        return self._about(AmfRequest.ERROR_CLEAR)

    def _about(self, request, callbacks=0, proxy=""):
        layout, name = amf.AMF_COMPONENT_REQUEST, pack_name(self.name.encode())
        asked = amf.AmfComponentRequest(request, layout.size, callbacks, name, pack_name(proxy.encode()))
        return self.error_of(self.call(layout.pack(asked)))

    def finish(self):
        """Report that quiescing is complete."""
        layout = amf.AMF_RESPONSE_REQUEST
        values = AmfRequest.QUIESCING_COMPLETE, layout.size, self.last.invocation, CsError.OK
        return self.error_of(self.call(layout.pack(amf.AmfResponseRequest(*values))))

    def state(self):
        """Return saAmfHAStateGet's result for the CSI that was assigned last."""
        layout, name = amf.AMF_STATE_REQUEST, pack_name(self.name.encode())
        asked = amf.AmfStateRequest(AmfRequest.HA_STATE_GET, layout.size, name, self.last.csi)
        answer = amf.AMF_STATE_RESPONSE.unpack(self.call(layout.pack(asked)))
        return HaState(answer.state) if answer.error == CsError.OK else CsError(answer.error)

    def watch(self, pid, errors=7):
        layout, name = amf.AMF_PM_REQUEST, pack_name(self.name.encode())
        asked = amf.AmfPmRequest(AmfRequest.PM_START, layout.size, pid, -1, errors, 2, 0, name)
        return self.error_of(self.call(layout.pack(asked)))

    def report_error(self, recovery=1):
        layout, name = amf.AMF_ERROR_REQUEST, pack_name(self.name.encode())
        asked = amf.AmfErrorRequest(AmfRequest.ERROR_REPORT, layout.size, 0, recovery, name)
        return self.error_of(self.call(layout.pack(asked)))

    def healthcheck(self, key, invoked, request=AmfRequest.HEALTHCHECK_START, result=1):
        layout, name = amf.AMF_HEALTHCHECK_REQUEST, pack_name(self.name.encode())
        packed = amf.AmfKey(key.encode(), len(key))
        asked = amf.AmfHealthcheckRequest(request, layout.size, invoked, 2, result, packed, name)
        return self.error_of(self.call(layout.pack(asked)))

    def track(self, csi, flags, room=amf.ANY_NUMBER):
        layout, name = amf.AMF_TRACK_REQUEST, pack_name(csi.encode())
        asked = amf.AmfTrackRequest(AmfRequest.TRACK, layout.size, flags, room, name)
        answer = self.call(layout.pack(asked))
        return self.error_of(answer), members(answer, amf.AMF_TRACK_RESPONSE)

    @staticmethod
    def error_of(answer):
        return CsError(RESPONSE_HEADER.unpack(answer).error)

    def answer(self, message):
        if RESPONSE_HEADER.unpack(message).id != AmfRequest.RESPONSE:
            super().answer(message)

    def event(self, event):
        kind = RESPONSE_HEADER.unpack(event).id
        if kind == AmfNotice.TRACK:
            self.callbacks.append(members(event, amf.AMF_TRACK_NOTICE))
            return
        layout = amf.AMF_CSI_NOTICE if kind in (AmfNotice.CSI_SET, AmfNotice.CSI_REMOVE) else None
        notice = (layout or amf.AMF_COMPONENT_NOTICE).unpack(event)
        if kind == AmfNotice.HEALTHCHECK:
            self.checked = getattr(self, "checked", 0) + 1
        elif kind == AmfNotice.CSI_SET:
            self.callbacks.append(HaState(notice.role).name)
            self.last = notice
        elif kind == AmfNotice.READINESS_SET:
            self.callbacks.append(Readiness(notice.state).name)
        else:
            self.callbacks.append(AmfNotice(kind).name)
        layout = amf.AMF_RESPONSE_REQUEST
        answer = amf.AmfResponseRequest(AmfRequest.RESPONSE, layout.size, notice.invocation, CsError.OK)
        self.owed.append(Pending("", layout.pack(answer), answered=False))
        if not self.hangs:
            self.finish_answer()

    def exit(self):
        if not self.closed:
            super().exit()

    def finish_answer(self):
        """Respond to all callbacks received so far."""
        while self.owed:
            self.want(self.owed.pop(0))

    def take_callbacks(self):
        told, self.callbacks = self.callbacks, []
        return told


def members(message, layout):
    """Decode a protection group list into (name, role, change) tuples."""
    found, at = [], layout.size
    while at < len(message):
        member = amf.AMF_MEMBER.unpack(message, at)
        name = member.component.value[: member.component.length].decode()
        found.append((name, HaState(member.role).name, GroupChange(member.change).name))
        at += amf.AMF_MEMBER.size
    return found
