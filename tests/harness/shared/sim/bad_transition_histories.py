"""Pairs of a valid and an invalid history for the checkers of restarts, edits and view changes."""

from math import inf
from types import SimpleNamespace

from aisexec.services.durable.view_change import EPOCH_RINGS
from aisexec_tools.sim.checkers import boot_time, last_vote, needless_stops, rolling_restart, slow_fences
from aisexec_tools.sim.cluster.boots import BOOTS, FENCED_IN_BOOT
from aisexec_tools.sim.cluster.fence_hardware import SlowOff
from aisexec_tools.sim.cluster.history import Ended, History, Notified, Regular, Snapshot
from aisexec_tools.sim.cluster.shutdowns import SHUTDOWNS, Exited, TookQuorum
from aisexec_tools.sim.durable import complete_state, go_on, two_disks
from aisexec_tools.sim.durable.samples import Contents, DiskImage, DiskSample, State
from aisexec_tools.sim.edits import newest_data, one_holder, undisturbed, unrelated
from aisexec_tools.sim.edits.editions import Service
from aisexec_tools.sim.edits.observations import CLUSTER, Holding, Maintenance, Observations, Restart, Sample
from aisexec_tools.sim.services.amf import foreign_mounts, restarted

NODES = 1, 2, 3
JOB = 7
"""A job that was acknowledged at the time 1."""


def three_nodes(**fields):
    votes = SimpleNamespace(device=False, two_node=False, tie_breaker=False)
    return History(votes=votes, weights=dict.fromkeys(NODES, 1), **fields)


def disk(nodeid, ring_seq, jobs):
    state = None if jobs is None else State((ring_seq, 0), len(jobs), Contents(messages=jobs))
    return DiskImage(nodeid, (ring_seq, 0), state)


def next_view(jobs):
    return three_nodes(disks=[DiskSample(2, (disk(1, 1, {JOB}),)), DiskSample(3, (disk(1, 2, jobs),))])


def forced_view(jobs):
    before = (disk(1, 1, {JOB}),)
    return three_nodes(disks=[DiskSample(2, before, before), DiskSample(3, (disk(1, EPOCH_RINGS, jobs),))])


def second_disk(jobs):
    return three_nodes(disks=[DiskSample(2, (disk(1, 1, {JOB}), disk(2, 1, jobs)))])


def exit_with(only_copies):
    return three_nodes(records=[Snapshot(5, (1, 0), SHUTDOWNS, "sample", None, Exited(only_copies, 1.0))])


def took_quorum(running):
    return three_nodes(records=[Snapshot(5, (1, 0), SHUTDOWNS, "sample", None, TookQuorum(running))])


def move(started_at, maintenance_until=0):
    """Return a history in which node 1 unmounts a disk at the time 100, and node 2 mounts it."""
    holdings = [Holding(1, "disk1", "db", 1, 100), Holding(2, "disk1", "db", started_at)]
    samples = [Sample(at, NODES, frozenset()) for at in range(2, 200)]
    periods = [Maintenance(CLUSTER, 50, 50, maintenance_until, maintenance_until)] * bool(maintenance_until)
    return three_nodes(edits=Observations([(0, {"db": Service(("disk1",))})], holdings, periods, samples))


def restart(nodeid, members, device=True):
    """Return a history in which a service moves during its own maintenance, after a daemon's restart."""
    history = move(101)
    history.votes.device = device
    history.edits.maintenances.append(Maintenance("db", 50, 50, 110, 110))
    history.edits.restarts.append(Restart(99, nodeid, members))
    return history


def rename(replica_until):
    """Return a history in which node 1 is the primary from the time 50, and node 2 under a new name later."""
    primaries = [Holding(1, "data1", "db", 50, 60), Holding(2, "data1", "pg", 100)]
    replicas = [Holding(2, "data1", "db", 1, replica_until), Holding(2, "data2", "other", 1), *primaries]
    return three_nodes(edits=Observations(replicas=replicas, primaries=primaries))


def starts(*services):
    """Return a history in which these services start in this order, well before its end."""
    names = (f"safApp={service}" for service in (*services, "other"))
    records = [Notified(10 * index, (1, 0), 0, "runs", (name,)) for index, name in enumerate(names)]
    return three_nodes(records=records)


def ring(at, members, joined=()):
    return Regular(at=at, incarnation=(1, 0), ring=None, members=members, left=(), joined=joined)


def foreign_mount(ending):
    """Return a history in which an operator mounts a disk in a calm cluster, until the event `ending`."""
    events = [Notified(50, (1, 0), 0, foreign_mounts.MOUNTED, ()), Notified(60, (1, 0), 0, ending, ())]
    return three_nodes(records=[ring(1, NODES), *events])


def late_boot(fenced_at):
    """Return a history in which node 3 shuts down at the time 10, and is fenced while it boots."""
    events = {BOOTS: 20, "off": fenced_at, FENCED_IN_BOOT: fenced_at}
    records = [Notified(at, (3, 0), 0, event, ()) for event, at in events.items()]
    return three_nodes(records=[Ended(10, (3, 0), "leave"), *records])


def slow_off(returns_at):
    """Return a history in which a device needs from the time 20 until 40 to power node 3 off."""
    off = SlowOff(at=20, caller=(1, 0), nodeid=3, acts_at=40, reboots=False)
    return three_nodes(records=[ring(10, (1, 2)), ring(returns_at, NODES, joined=(3,))], slow_offs=[off])


def loss_after(event, *steps):
    """Return a history in which node 1 runs a step, and has a loss at the time 20."""
    step = ("safComp=unit,safApp=db",)
    records = [Notified(1, (1, 0), 0, "runs", step), Notified(20, (1, 0), 0, event, step)]
    timed = [(float(at), verb, tuple(rest)) for at, verb, *rest in map(str.split, steps)]
    return three_nodes(records=records, steps=timed, edits=Observations([(0, {"db": Service(("unit1",))})]))


def cable(back_at):
    return loss_after("ended", "14 cable 1 out", f"{back_at} cable 1 in")


def flapping(back_at):
    """Return a history whose second outage, at the time 18, follows one that has ended at `back_at`."""
    return loss_after("ended", "5 cable 1 out", f"{back_at} cable 1 in", "18 cable 1 out", "19 cable 1 in")


PAIRS = {
    "moved after a short outage": (needless_stops, cable(19), cable(18)),
    "moved by a link that does not flap": (needless_stops, flapping(9), flapping(7)),
    "a lock lost to a slow merge": (
        needless_stops, loss_after("lost", "9 slow-sync 2 cmap 9"), loss_after("lost", "9 slow-sync 2 msg 9")
    ),
    "a lock lost to another node's restart": (
        needless_stops, loss_after("lost", "19 restart 1 1"), loss_after("lost", "19 restart 2 1")
    ),
    "stopped by an idle node's loss": (
        needless_stops, loss_after("ended", "9 unplug 2", "10 unplug 3"), loss_after("ended", "9 unplug 2")
    ),
    "fenced for an idle node's loss": (
        needless_stops, loss_after("off", "9 crash 1"), loss_after("off", "9 crash 2")
    ),
    "unmounted by a probe": (foreign_mounts, foreign_mount("off"), foreign_mount(foreign_mounts.UNMOUNTED)),
    "fenced while it boots": (boot_time, late_boot(fenced_at=320), late_boot(fenced_at=30)),
    "an off outlasts the return": (slow_fences, slow_off(returns_at=50), slow_off(returns_at=30)),
    "no state during a copy": (complete_state, next_view({JOB}), next_view(None)),
    "a new state lacks a job": (complete_state, next_view({JOB}), next_view(set())),
    "go-on drops a job": (go_on, forced_view({JOB}), forced_view(set())),
    "a job is on one disk": (two_disks, second_disk({JOB}), second_disk(set())),
    "the only copy leaves": (rolling_restart, exit_with(()), exit_with(("checkpoints",))),
    "the last vote leaves early": (last_vote, took_quorum(()), took_quorum(("db",))),
    "mounted twice": (one_holder, move(101), move(99)),
    "moved in maintenance": (undisturbed, move(101, 90), move(101, 110)),
    "moved by a restart in a majority": (undisturbed, restart(1, (1,)), restart(1, (1, 2))),
    "moved by another node's restart": (undisturbed, restart(1, (1,)), restart(3, (3,))),
    "moved by a restart without a device": (undisturbed, restart(1, (1,)), restart(1, (1,), device=False)),
    "stale under a new name": (newest_data, rename(60), rename(40)),
    "never started": (unrelated, move(101), move(inf)),
    "outlasts a restart": (restarted, starts("backend", "near"), starts("backend", "near", "backend")),
}
