"""Records the inputs and assignments of AMF's table under the previous release, for `table_replay.py`.

    python -m tests.released.table_inputs scenarios     the release's own scenario tests, and simulator seeds
    python -m tests.released.table_inputs placement     random placement rules, reloads and failures

The recorder runs in that release's checkout. A trace lists what one daemon's table has received since the
daemon started, and each resulting change of the assignments.
"""

import json
import lzma
import subprocess
import sys
from pathlib import Path
from random import Random

import pytest

from aisexec.config.types.canonical import as_json
from aisexec.services.base.messages import PROTOCOL_LEVEL
from aisexec.services.failover.amf import codec, engine
from aisexec.services.failover.amf.messages import RenewLease
from aisexec_ipc.layouts.amf import Operation

RELEASE = "2.1.0"
SCENARIOS = [
    "amf", "amf_admin_merge", "amf_changes", "amf_components", "amf_failures", "amf_fitness",
    "amf_maintenance", "amf_placement", "amf_promotion", "amf_renaming", "amf_restarts", "amf_stop_order",
    "amf_failed_starts", "amf_replica_order", "amf_shutdowns", "amf_stop_causes", "amf_told_replicas",
    "amf_former_primaries", "amf_switchovers", "amf_without_provider", "service_maintenance",
    "amf_choice_of_primary", "amf_quorum_shutdowns", "amf_replica_edits",
]  # fmt: skip
SEEDS = range(1, 13)
STEPS_MAX = 1500
"""The length at which a trace is cut off."""


def assignments_of(table):
    """Return the plan and the assignments of each instance in JSON types, in the table's order."""
    return {
        instance.name: [
            [[unit, int(role)] for unit, role in table.plan[instance.number].items()],
            [
                [unit, int(assignment.role), assignment.serial, assignment.done, assignment.may_be_active]
                for unit, assignment in table.assignments[instance.number].items()
            ],
        ]
        for instance in table.cluster.instances
    }


def changes(before, after):
    """Return the instances whose plan or assignments differ between two results of `assignments_of`."""
    return {name: state for name, state in after.items() if state != before.get(name, [[], []])}


class Recorder:
    """Wraps the methods through which the released engine changes its table. It is also a pytest plugin."""

    def __init__(self):
        self.clusters, self.traces = {}, {}
        self._running, self._assignments, self._ended = {}, {}, set()
        self._wrap("_on_own_file_message", self._message)
        self._wrap("on_configuration", lambda amf, change: ["configuration", *self._losses(change)])
        self._wrap("_install_table", self._ring)
        self._wrap("_reload", self._reload)

    def _wrap(self, name, describe):
        method = getattr(engine.Amf, name)

        def recording(amf, *arguments, **options):
            if amf not in self._running:
                self._running[amf] = [["start", self._number(amf.table.cluster), {}]]
            trace, step = self._running[amf], describe(amf, *arguments, **options)
            try:
                method(amf, *arguments, **options)
            except Exception:
                self._ended.add(amf)
                raise
            # Beside an older member, the release follows rules that no later release needs.
            if amf.table.protocol_level < PROTOCOL_LEVEL or len(trace) == STEPS_MAX:
                self._ended.add(amf)
            if step and amf not in self._ended:
                before, self._assignments[amf] = self._assignments.get(amf, {}), assignments_of(amf.table)
                trace.append([*step, changes(before, self._assignments[amf])])

        setattr(engine.Amf, name, recording)

    def _number(self, cluster):
        return self.clusters.setdefault(json.dumps(as_json(cluster)), len(self.clusters))

    def _losses(self, change):
        return change.transitional, sorted(change.left)

    def _message(self, amf, sender, message, time):
        if isinstance(message, RenewLease) and not amf.table.dirty_groups:
            return None  # most messages are such renewals, which leave the scheduler nothing to do
        accepts_commands = bool(amf._ledger.decision.accepts_commands or not amf.table.all_have_ledger)
        data = codec.encode(message, time, 0).hex()
        return ["message", sender, data, amf.status.ring_seq, accepts_commands]

    def _ring(self, amf):
        winner, merged, present, mismatched, participates = amf.sync.agree()
        adopts = merged and participates and amf.context.nodeid not in winner.members
        entries = [codec.pack_entry(entry) for entry in winner.entries] if adopts else []
        facts = {
            "present": sorted(present),
            "mismatched": sorted(mismatched),
            "all_have_ledger": present <= amf.context.members_with(engine.Ledger.id),
            "all_report": amf._ledger.all_report(present),
            "has_provider": amf._ledger.has_provider,
            "merged": merged,
            "participates": participates,
            "snapshot": b"".join(entries).hex() if adopts else None,
            "time": amf.context.wall_time,
        }
        return ["ring", facts]

    def _reload(self, amf, cluster, *, is_agreed=False):
        return ["reload", self._number(cluster), amf._handshake.has_all_hellos or is_agreed]

    def keep(self, scenario):
        """End a scenario. Keep its longest trace, and the one in which snapshots have changed the most."""

        def adopted(trace):
            return sum(len(step[-1]) for step in trace if step[0] == "ring"), len(trace)

        if traces := list(self._running.values()):
            self.traces[scenario] = longest = max(traces, key=len)
            if (adopter := max(traces, key=adopted)) is not longest:
                self.traces[f"{scenario}, adopter"] = adopter
        self._running, self._assignments, self._ended = {}, {}, set()

    def pytest_collection_modifyitems(self, items):
        # A test that patches the product would not show what the release does.
        items[:] = [item for item in items if "monkeypatch" not in item._fixtureinfo.argnames]

    def pytest_runtest_logfinish(self, nodeid):
        self.keep(nodeid.removeprefix("tests/sim/"))


def run_scenarios(recorder):
    from aisexec_tools.sim.main import main

    files = [f"tests/sim/test_{name}.py" for name in SCENARIOS]
    failures = pytest.main(["-q", "--only-tier", "--tier=ci", "-p", "no:cacheprovider", *files], [recorder])
    for seed in SEEDS:
        failures += main(["--profile", "amf", f"--seed={seed}", f"--nodes={2 + seed % 3}", "--no-shrink"])
        recorder.keep(f"seed {seed}")
    assert not failures


def random_services(random, nodes):
    """Return an amf.conf whose services have random nodes and placement rules."""
    text, earlier = "", []
    for name in sorted(random.sample("abcde", 4)):
        lines = [f"run = /bin/{name}", f"nodes = {' '.join(random.sample(nodes, len(nodes)))}"]
        lines += random.choice([[], ["migration_threshold = 1"], ["migration_threshold = 2"]])
        lines += random.choice([[], ["stop = /bin/stop"]])
        rules = ["failback = yes", "failback = 2s"]
        if earlier:
            other = random.choice(earlier)
            rules += [f"{key} = {other}" for key in ("with", "after", "apart", "prefer_apart")]
        text += "\n".join([f"service {name} {{", *lines, random.choice(rules), "}\n"])
        earlier.append(name)
    return text


def run_placement(recorder):
    from tests.harness.failover import Failover

    names = ["alpha", "beta", "gamma"]
    for seed in SEEDS:
        random = Random(seed)
        cluster = Failover(random_services(random, names[:2])).start()
        for action in random.sample(["reload", "fail", "fail", "fail", "restart", "split", "move"] * 2, 14):
            cluster.pass_time(1.5)
            cluster.settle(cluster.nodes)
            service = random.choice(cluster.engine().table.cluster.groups).label
            if action == "reload":
                cluster.reload(random_services(random, names))
            elif action == "fail":
                for name in cluster.running(service):
                    cluster.node(name).guard.kill(service)
            elif action == "restart":
                cluster.node(random.choice(names)).guard.restart("kill")
            elif action == "move":
                cluster.order(Operation.SI_SWAP, service)
            else:
                alone, *others = random.sample([1, 2, 3], 3)
                cluster.partition([alone], others)
                cluster.pass_time(6)
                cluster.heal()
        recorder.keep(f"placement {seed}")


PARTS = {"scenarios": run_scenarios, "placement": run_placement}


def path_of(part):
    return Path(__file__).resolve().with_name(f"table-{RELEASE}-{part}.json.xz")


def record(part):
    recorder = Recorder()
    PARTS[part](recorder)
    content = {"clusters": list(recorder.clusters), "traces": recorder.traces}
    path_of(part).write_bytes(lzma.compress(json.dumps(content, separators=(",", ":")).encode()))


if __name__ == "__main__":
    if sys.argv[2:] == ["--in-release"]:
        sys.exit(record(sys.argv[1]))
    from tests.harness.node import python_of
    from tests.harness.released import released

    checkout = released()
    command = [python_of(checkout), "-P", __file__, sys.argv[1], "--in-release"]
    sys.exit(subprocess.call(command, cwd=checkout))
