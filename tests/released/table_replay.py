"""Feeds today's table with the inputs that table_inputs.py has recorded under the previous release."""

import json
import lzma
from functools import cache

from aisexec.config.types.cluster import Cluster
from aisexec.services.base.messages import OLDEST_LEVEL
from aisexec.services.configuration.definitions.document import _from_json
from aisexec.services.failover.amf import codec
from aisexec.services.failover.amf.admin.operations import apply_command
from aisexec.services.failover.amf.header import AMF_OP, Function
from aisexec.services.failover.amf.messages import AdminCommand, AdminState
from aisexec.services.failover.amf.table import events
from aisexec.services.failover.amf.table.admin_state import restore_admin_state
from aisexec.services.failover.amf.table.reload import migrate
from aisexec.services.failover.amf.table.scheduler import schedule
from aisexec.services.failover.amf.table.snapshot import restore
from aisexec.services.failover.amf.table.state import Table
from tests.released.table_inputs import PARTS, RELEASE, assignments_of, changes, path_of


@cache
def traces():
    """Return all traces by name, with each configuration in place of its number."""
    found = {}
    for part in PARTS:
        recording = json.loads(lzma.decompress(path_of(part).read_bytes()))
        clusters = [_from_json(Cluster, json.loads(text)) for text in recording["clusters"]]
        for step in (step for trace in recording["traces"].values() for step in trace):
            if step[0] in ("start", "reload"):
                step[1] = clusters[step[1]]
        found |= recording["traces"]
    return found


def decoded(text):
    """Return a recorded message and its time."""
    data = bytes.fromhex(text)
    operation = AMF_OP.unpack(data)
    return codec.decode(Function(operation.header.id & 0xFFFF), data), operation.time


class Replay:
    """Has one method for each kind of step in a trace."""

    def start(self, cluster):
        self.table, self._all_report = Table(cluster), False

    def message(self, sender, text, ring_seq, accepts_commands):
        table, (message, time) = self.table, decoded(text)
        table.take_events()
        table.take_dirty_units()
        events.on_message(table, events.Ring(ring_seq, self._all_report), sender, message, time)
        if isinstance(message, AdminCommand) and accepts_commands:
            apply_command(table, message, time)
        elif isinstance(message, AdminState):
            restore_admin_state(table, message.content)
        schedule(table)

    def configuration(self, transitional, left):
        events.on_configuration(self.table, is_losing_members=transitional and bool(left))

    def ring(self, facts):
        table, self._all_report = self.table, facts["all_report"]
        present, mismatched = frozenset(facts["present"]), frozenset(facts["mismatched"])
        events.on_members(table, present, mismatched, all_have_ledger=facts["all_have_ledger"])
        if facts["snapshot"] is not None:
            restore(table, codec.unpack_entries(bytes.fromhex(facts["snapshot"])))
        if facts["merged"]:
            events.on_merge(table)
        events.on_protocol_level(table, OLDEST_LEVEL)
        events.on_new_ring(table, all_report=self._all_report)
        if not facts["participates"]:
            events.on_mismatch(table)
        if not facts["has_provider"]:
            events.release_lost(table, facts["time"])

    def reload(self, cluster, has_all_hellos):
        self.table = migrate(self.table, cluster, has_all_hellos=has_all_hellos)


def tables(trace):
    """Yield the table after each step of a trace. The next step changes it in place."""
    replay = Replay()
    for kind, *arguments, _ in trace:
        getattr(replay, kind)(*arguments)
        yield replay.table


def differences():
    """Describe the first step of each trace at which today's assignments differ from the recorded ones."""
    for name, trace in traces().items():
        after = {}
        for index, (step, table) in enumerate(zip(trace, tables(trace), strict=True)):
            before, after = after, assignments_of(table)
            if (changed := changes(before, after)) != step[-1]:
                cause = decoded(step[2])[0] if step[0] == "message" else step[0]
                yield f"{name}, step {index} ({cause}): {RELEASE} has {step[-1]}, and this one {changed}"
                break
