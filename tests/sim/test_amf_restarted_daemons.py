"""A daemon restart must neither end a wait nor begin one. If the note is lost, it must still end none."""


import pytest

from aisexec_ipc.layouts.amf import Operation
from tests.conftest import variant
from tests.harness.failover import NAMES, Failover
from tests.harness.shared.sim.amf_disks import confirm_off
from tests.harness.shared.sim.clusters import power_cycle
from tests.harness.shared.sim.configurations import service_on

MOUNT = "mount = /dev/sdb /srv"


def mounted_on(cluster):
    return [name for name in NAMES[:3] if cluster.node(name).guard.kernel.mounts.is_mounted("/srv")]


NOTES = {
    "whole": lambda note: note,
    "missing": lambda note: b"",
    "damaged": lambda note: note.replace(b'"01', b'"02'),  # the key of a disk becomes that of an address
}


def restart(cluster, *names, how="upgrade", note="whole"):
    for guard in (cluster.node(name).guard for name in names):
        guard.read_note = lambda read=guard.read_note: NOTES[note](read())
        guard.restart(how)


def with_leftover_disk(added):
    """Maintenance keeps a removed mount on alpha. The service web has had a disk of its own all along."""
    web = service_on("web", "gamma beta", "mount = /dev/sdc /web")
    cluster = Failover(service_on("a", "alpha", MOUNT) + service_on("b", "beta") + web, 3).start()
    assert cluster.runs("web", "gamma")
    cluster.pass_time(2)
    assert cluster.order(Operation.LOCK, "web") == "OK"
    assert cluster.order(Operation.MAINTENANCE_ON, "alpha") == "OK"
    conf = service_on("a", "alpha") + service_on("b", "beta", added) + web
    cluster.reload(conf)
    cluster.pass_time(2)
    return cluster, conf


@pytest.mark.parametrize(("how", "note"), [("kill", "whole"), variant("upgrade", "whole")])
def test_unrelated_steps_start_after_all_daemons_have_restarted(how, note):
    cluster, conf = with_leftover_disk("")
    for _ in range(2):
        restart(cluster, *NAMES[:3], how=how, note=note)
        cluster.pass_time(8)
    assert cluster.order(Operation.UNLOCK, "web") == "OK"
    assert cluster.runs("web", "gamma"), cluster.why("web")
    cluster.reload(conf + service_on("new", "beta"))
    assert cluster.runs("new", "beta"), cluster.why("new")
    assert mounted_on(cluster) == ["alpha"]


@pytest.mark.tier("all", after=1)
@pytest.mark.parametrize("note", NOTES)
def test_moved_disk_waits_after_all_daemons_have_restarted(note):
    cluster, _ = with_leftover_disk("mount = UUID=1 /srv")
    for _ in range(2):
        restart(cluster, *NAMES[:3], how="kill", note=note)
        assert not cluster.wait(lambda: mounted_on(cluster) != ["alpha"], 10)
    assert ("to stop /dev/sdb" if note == "whole" else "to stop mount") in str(cluster.why("b"))
    assert cluster.order(Operation.MAINTENANCE_OFF, "alpha") == "OK"
    assert cluster.wait(lambda: mounted_on(cluster) == ["beta"], 10)


def test_note_has_the_new_resource_of_a_changed_step():
    cluster = Failover(service_on("a", "alpha", "mount = /dev/sdc /srv"), 3).start()
    assert cluster.runs("a", "alpha")
    cluster.reload(service_on("a", "alpha", MOUNT))
    cluster.pass_time(2)
    assert b"/dev/sdb" in cluster.node("alpha").guard.read_note()


def test_node_that_has_missed_the_move_of_a_disk_and_its_return_waits():
    rest = service_on("c", "beta")
    first = service_on("a", "gamma beta", MOUNT) + service_on("b", "alpha") + rest
    cluster = Failover(first, 3).start()
    assert cluster.runs("a", "gamma")
    cluster.pass_time(2)
    cluster.partition([1, 3], [2])
    cluster.pass_time(15)
    cluster.reload(service_on("a", "gamma beta") + service_on("b", "alpha", "mount = UUID=1 /srv") + rest)
    assert cluster.wait(lambda: mounted_on(cluster) == ["alpha"], 10), cluster.why("b")
    cluster.pass_time(1)
    assert cluster.order(Operation.MAINTENANCE_ON, "b") == "OK"
    cluster.reload(first)
    assert cluster.order(Operation.LOCK, "gamma") == "OK"
    cluster.heal()
    assert not cluster.wait(lambda: mounted_on(cluster) != ["alpha"], 10)
    assert cluster.order(Operation.MAINTENANCE_OFF, "b") == "OK"
    assert cluster.wait(lambda: mounted_on(cluster) == ["beta"], 10)


def test_service_moves_while_a_node_in_maintenance_is_absent():
    cluster = Failover(service_on("db", "alpha beta") + service_on("web", "gamma beta"), 5).start()
    assert cluster.runs("web", "gamma")
    assert cluster.order(Operation.MAINTENANCE_ON, "alpha") == "OK"
    cluster.pass_time(2)
    cluster.node("alpha").power_off()
    cluster.pass_time(8)
    restart(cluster, "beta")
    cluster.pass_time(8)
    assert cluster.order(Operation.SI_SWAP, "web", "beta", at="gamma") == "OK"
    assert cluster.runs("web", "beta"), cluster.why("web", "beta")


EDITS = {
    "line removed": service_on("a", "beta alpha"),
    "node removed": service_on("a", "gamma", MOUNT) + service_on("c", "beta"),
    "mount inserted": service_on("a", "beta alpha", f"mount = /dev/sdc /logs\n {MOUNT}"),
}


@pytest.mark.tier("all", after=1)
@pytest.mark.parametrize("edit", EDITS)
@pytest.mark.parametrize("note", ["whole", "missing"])
def test_disk_of_two_services_is_mounted_once_after_its_holder_restarts(edit, note):
    first, second = service_on("a", "beta alpha", MOUNT), service_on("b", "alpha beta gamma", MOUNT)
    cluster = Failover(first, 3).start()
    assert cluster.runs("a", "beta")
    cluster.reload(first + second)
    cluster.pass_time(2)
    assert cluster.order(Operation.MAINTENANCE_ON, "beta") == "OK"
    cluster.reload(EDITS[edit] + second)
    cluster.pass_time(2)
    assert mounted_on(cluster) == ["beta"]
    restart(cluster, "beta", note=note)
    assert not cluster.wait(lambda: len(mounted_on(cluster)) > 1, 10)
    assert cluster.order(Operation.MAINTENANCE_OFF, "beta") == "OK"
    assert not cluster.wait(lambda: len(mounted_on(cluster)) > 1, 5)
    assert mounted_on(cluster)


@pytest.mark.tier("all")
def test_moved_disk_waits_for_a_lost_node_that_has_reported_it():
    cluster = Failover(service_on("a", "alpha", MOUNT) + service_on("b", "beta gamma"), 3).start()
    assert cluster.runs("a", "alpha")
    cluster.pass_time(2)
    assert cluster.order(Operation.MAINTENANCE_ON, "a") == "OK"
    cluster.reload(service_on("a", "alpha") + service_on("b", "beta gamma", MOUNT))
    cluster.pass_time(2)
    for name in ("beta", "gamma"):
        cluster.node(name).guard.restart("upgrade")
        cluster.pass_time(8)
    cluster.node("alpha").power_off()
    assert not cluster.wait(lambda: {"beta", "gamma"} & set(mounted_on(cluster)), 30)
    confirm_off(cluster, "alpha")
    assert cluster.wait(lambda: cluster.running("b"), 20), cluster.why("b", "beta")


@pytest.mark.tier("all", after=1)
@pytest.mark.parametrize(("change", "end"), [("reload", "return"), ("restart", "confirm-off")])
def test_former_host_of_a_disk_outlasts_restarts_until_it_has_let_go(change, end):
    cluster = Failover(service_on("a", "alpha", MOUNT) + service_on("b", "beta gamma"), 3)
    if change == "restart":
        cluster.with_own_files()
    assert cluster.start().runs("a", "alpha")
    cluster.pass_time(2)
    cluster.node("alpha").power_off()
    cluster.pass_time(8)
    moved = service_on("b", "beta gamma", "mount = UUID=1 /srv")
    if change == "reload":
        cluster.reload(moved, at="beta")
        cluster.pass_time(1)
    else:
        cluster.conf(moved)
    power_cycle(cluster, "beta", "gamma")
    assert not cluster.wait(lambda: mounted_on(cluster), 25)
    if end == "return":
        cluster.node("alpha").start()
    else:
        confirm_off(cluster, "alpha")
    assert cluster.wait(lambda: mounted_on(cluster), 10), cluster.why("b", "beta")
    cluster.pass_time(2)
    if end == "return":
        cluster.node("alpha").power_off()
    power_cycle(cluster, "beta", "gamma")
    assert cluster.wait(lambda: mounted_on(cluster), 25), cluster.why("b", "beta")
