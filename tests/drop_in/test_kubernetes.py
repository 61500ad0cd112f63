"""A Kubernetes control plane on two servers with a fence and on three nodes: docs/operating/kubernetes.md.

Each test continues with the cluster that the previous tests left. With -rP, each fault prints its downtime.
"""

from __future__ import annotations

import os
import re
import shutil
import signal
import sys
import time
from contextlib import ExitStack, closing, contextmanager
from itertools import pairwise

import pytest

from tests.conftest import need
from tests.drop_in.kubernetes import (
    API_SERVER,
    ELECTED,
    KUBEADM_CONFIG,
    TIMEOUT,
    VIRTUAL,
    Watcher,
    Writer,
    block,
    control_plane,
)
from tests.drop_in.start_checks import assert_stays_healthy
from tests.gateway.servers import need_program
from tests.harness import full_store
from tests.harness.kubernetes import CONFIG_MAPS, config_map, missing, program

pytestmark = [pytest.mark.skipif(bool(missing()), reason=missing()), pytest.mark.timeout(900)]

SPARE = 10
"""The seconds that the page adds to the pause, and again to the renew deadline."""
STORE_KEYS = int(os.environ.get("AISEXEC_STORE_KEYS", full_store.FULL))
COMPACTED = "etcdserver: mvcc: required revision has been compacted"
DOWNTIME = 3.0
"""The seconds between the stop and the start of a slow restart."""


@pytest.fixture(scope="module", params=[2, 3], ids=["two", "three"])
def plane(request, tmp_path_factory):
    need("a" * request.param)
    with control_plane(tmp_path_factory.mktemp("kubernetes"), request.param) as running:
        yield running


@contextmanager
def survives(plane, lost=None, relists=None):
    """Check a fault under writes to all nodes, and then bring the node `lost` back.

    The API server on the node `relists` may find that the history no longer reaches back to its watches.
    """
    survivors = [nodeid for nodeid in plane.apis if nodeid != lost]
    logged = {nodeid: len(plane.log(nodeid, API_SERVER)) for nodeid in survivors}
    with ExitStack() as stack:
        watchers = [stack.enter_context(closing(Watcher(plane.apis[nodeid]))) for nodeid in survivors]
        with ExitStack() as writing:
            writers = {n: writing.enter_context(closing(Writer(api))) for n, api in plane.apis.items()}

            def wait_written(nodeids):
                counts = {nodeid: len(writers[nodeid].accepted) for nodeid in nodeids}
                # The first answer may be to a write from before the fault.
                plane.wait(lambda: all(len(writers[n].accepted) > counts[n] + 1 for n in counts), "writes")

            wait_written(plane.apis)
            yield
            wait_written(survivors)
            resumed = time.monotonic()
            plane.wait_controllers()
        times = [writers[nodeid].accepted.values() for nodeid in survivors]
        outage = max(later - earlier for one in times for earlier, later in pairwise(one))
        print(f"No writes for {outage:.1f} s; controllers ready {time.monotonic() - resumed:.1f} s later")
        accepted = {name for writer in writers.values() for name in writer.accepted}
        for watcher in watchers:
            plane.wait(lambda w=watcher: w.errors or accepted <= set(w.names), "the watcher sees all objects")
            assert not watcher.errors
            assert len(watcher.names) == len(set(watcher.names))
    for nodeid, start in logged.items():
        errors = set(re.findall("watch chan error: (.*)", plane.log(nodeid, API_SERVER)[start:]))
        assert errors <= ({COMPACTED} if nodeid == relists else set())
    plane.accepted |= accepted
    if lost:
        plane.switch_on(lost)
    for nodeid in plane.apis:
        assert not plane.accepted - plane.stored(nodeid)
        assert not plane.exited(nodeid), plane.logs()
        assert not plane.cluster[nodeid].logged_errors()
        assert "Traceback" not in plane.log(nodeid, "gateway")


def wait_fenced(plane, nodeid):
    if len(plane.apis) == 2:
        plane.wait(lambda: plane.outlets.switched_off(f"node{nodeid}"), f"node {nodeid} is fenced")
        assert not plane.outlets.switched_off(f"node{3 - nodeid}")


def test_pod_of_the_api_server_gets_only_its_own_files(plane):
    machine = plane.cluster[1].machine
    manifest = machine.path("/etc/kubernetes/manifests/kube-apiserver.yaml").read_text()
    (mounted,) = {line.split()[-1] for line in manifest.splitlines() if "path: /etc/corosync" in line}
    names = {one.name for one in machine.path(mounted).iterdir()}
    assert names == {"ca.crt", "client-apiserver.crt", "client-apiserver.key"}


def test_kubeadm_accepts_the_gateway_as_external_etcd(plane):
    """Other checks fail without a kubelet, so a second run with a closed port shows that etcd is checked."""
    machine = plane.cluster[1].machine
    other = "/etc/kubernetes/closed-port.yaml"
    machine.path(other).write_text(machine.path(KUBEADM_CONFIG).read_text().replace(":2379", ":2378"))

    def preflight(config):
        # The empty PATH keeps kubeadm from running the host's modprobe and systemctl.
        command = ["env", "PATH=/run/none", "KUBEADM_INIT_DRYRUN_DIR=/run", program("kubeadm"), "init"]
        command += ["phase", "preflight", "--dry-run", "-v=1", "--config", config]
        return machine.call(command, TIMEOUT)[1]

    output = preflight(KUBEADM_CONFIG)
    assert "validating the external etcd version" in output
    assert not re.search(r"(ERROR|WARNING) ExternalEtcd", output), output
    assert "ERROR ExternalEtcdVersion" in preflight(other)


def test_timeouts_follow_from_the_pause(plane):
    pause = float(re.search(r"pauses for up to ([\d.]+) s", plane.run(1, "aisexec -t"))[1])
    for name in ELECTED:
        seconds = dict(re.findall(r"--leader-elect-([\w-]+)=(\d+)s", plane.manifest(1, name)))
        assert int(seconds["renew-deadline"]) >= pause + SPARE
        assert int(seconds["lease-duration"]) == int(seconds["renew-deadline"]) + SPARE


def test_start_checks_raise_no_false_alarm(plane):
    nodes = plane.cluster.nodes.values()
    plane.move_address(1)
    assert_stays_healthy(*nodes)
    plane.move_address(2)
    assert_stays_healthy(*nodes)
    plane.cluster[2].stop()
    plane.switch_on(2)
    assert_stays_healthy(*nodes)


def test_large_config_map(plane):
    value = "x" * 1_040_000
    with closing(Watcher(plane.apis[2])) as watcher:
        plane.apis[1].call(CONFIG_MAPS, config_map("large", value))
        plane.apis[1].call(f"{CONFIG_MAPS}/large", config_map("large", value.upper()), "PUT")
        assert plane.apis[2].call(f"{CONFIG_MAPS}/large")["data"]["value"] == value.upper()
        plane.apis[2].call(f"{CONFIG_MAPS}/large", method="DELETE")
        plane.apis[1].call(CONFIG_MAPS, config_map("after-large", ""))
        plane.wait(lambda: watcher.errors or "after-large" in watcher.names, "the watcher sees both")
        assert "large" in watcher.names
        assert not watcher.errors


@pytest.mark.parametrize("role", ["standby", "leader"])
def test_power_loss(plane, role):
    """The lost node has the virtual IP, so the survivor also waits for `fence_delay`."""
    leader = plane.leader("kube-controller-manager")
    lost = leader if role == "leader" else leader % len(plane.apis) + 1
    plane.move_address(lost)
    with survives(plane, lost):
        plane.cut_power(lost)
        wait_fenced(plane, lost)


def test_cut_cable(plane):
    """The client still reaches every node that has power."""
    winner = plane.leader("kube-controller-manager")
    lost = winner % len(plane.apis) + 1
    plane.move_address(winner)
    with survives(plane, lost):
        plane.cluster.partition({lost}, set(plane.apis) - {lost})
        wait_fenced(plane, lost)


def test_daemon_restart(plane):
    with survives(plane):
        for nodeid, node in plane.cluster.nodes.items():
            node.stop(signal.SIGRTMIN)
            node.start()
            plane.cluster.wait_together(plane.apis)
            plane.wait_ready(nodeid)


def test_api_server_finds_every_call_that_it_needs(plane):
    for nodeid, api in plane.apis.items():
        log = plane.log(nodeid, API_SERVER)
        assert not re.findall(r".*(?:Unimplemented|RequestWatchProgress|compact failed).*", log)
        metrics = api.attempt("/metrics", timeout=TIMEOUT).decode()
        assert float(re.search(r"^apiserver_storage_size_bytes\S* (\S+)", metrics, re.M)[1]) > 0
        # A consistent list comes from the cache only if the gateway answers progress requests.
        plane.stored(nodeid)
        metrics = api.attempt("/metrics", timeout=TIMEOUT).decode()
        assert re.search(r'consistent_read_total{fallback="false".*"configmaps",success="true"', metrics)


def test_api_server_compacts_the_store(plane):
    """The default interval is five minutes."""
    machine, files = plane.cluster[1].machine, "/etc/corosync/gateway"
    etcdctl = (
        f"etcdctl --endpoints=https://127.0.0.1:2379 --cacert={files}/ca.crt"
        f" --cert={files}/client-apiserver.crt --key={files}/client-apiserver.key"
    )
    need_program("etcdctl", "etcd-client")
    version = plane.apis[1].call(CONFIG_MAPS, config_map("compacted", ""))["metadata"]["resourceVersion"]
    read = f"{etcdctl} get none --rev={version}".split()
    machine.run(read)
    machine.end(plane.processes[1, API_SERVER], signal.SIGKILL)
    plane.start_component(1, API_SERVER, "--etcd-compaction-interval=1s")
    plane.wait(lambda: "has been compacted" in machine.call(read)[1], "the revision is compacted")
    plane.wait_ready(1)
    assert "compacted" in plane.stored(1)
    assert "compact failed" not in plane.log(1, API_SERVER)


def test_backup_and_restore(plane):
    plane.apis[1].call(CONFIG_MAPS, config_map("before-backup", ""))
    plane.type(1, "aisctl state backup")
    plane.apis[1].call(CONFIG_MAPS, config_map("after-backup", ""))
    file = block("aisctl state backup").split()[-1]
    for nodeid in plane.apis:
        plane.cut_power(nodeid)
    for nodeid, node in plane.cluster.nodes.items():
        if nodeid != 1:
            shutil.copy(plane.cluster[1].machine.path(file), node.machine.path(file))
        node.machine.boot()
        plane.type(nodeid, "mv ")
    plane.switch_on(*plane.apis)
    for nodeid in plane.apis:
        stored = plane.stored(nodeid)
        assert plane.accepted | {"before-backup"} <= stored
        assert "after-backup" not in stored
    plane.wait_controllers()


def test_daemon_restart_with_a_full_store(plane):
    """The peer begins to fence if the daemon reads its journal before it joins."""
    if len(plane.apis) != 2:
        pytest.skip("needs the two servers that fence each other")
    node, fill = plane.cluster[1], [sys.executable, "-m", full_store.__name__, str(STORE_KEYS)]
    plane.move_address(1)
    node.machine.daemon(["ip", "-4", "monitor", "address"], "addresses")
    node.machine.run(fill, full_store.TIMEOUT)

    def fenced():
        return [one.name for one in plane.cluster.nodes.values() if plane.outlets.switched_off(one.name)]

    def has_lost_address():
        return re.search(rf"^Deleted .* {VIRTUAL}/", plane.log(1, "addresses"), re.M)

    with survives(plane, relists=1):  # filling the store has pushed all earlier changes out of the history
        node.stop(signal.SIGRTMIN)
        time.sleep(DOWNTIME)
        node.start()
        # A list is consistent, so the API server answers it only if the store does.
        plane.wait(lambda: fenced() or plane.apis[1].attempt(f"{CONFIG_MAPS}?limit=1"), "node 1 serves")
        assert not fenced(), plane.logs()
    assert not fenced(), plane.logs()
    assert not has_lost_address(), plane.logs()
    # The adopted service still moves, which also shows that the monitor reports a lost address.
    plane.move_address(2)
    plane.wait(has_lost_address, "node 1 gives up the virtual IP")
