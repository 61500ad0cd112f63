"""Machines with a Kubernetes control plane, configured from docs/operating/kubernetes.md, and its clients.

kubeadm writes the manifests. There is no kubelet, so the tests run the manifests' commands themselves.
"""

from __future__ import annotations

import base64
import itertools
import json
import re
import shutil
import socket
import threading
import time
from contextlib import ExitStack, contextmanager, suppress
from functools import partial

from tests.drop_in.cluster import DropInCluster
from tests.drop_in.patroni import FENCE_SECONDS, gateway_command
from tests.failover.outlets import NAME, Outlets
from tests.harness.kubernetes import COMPONENTS, CONFIG_MAPS, Api, config_map, program
from tests.harness.pages import ROOT, blocks
from tests.harness.reader import pipe_over_ssh, with_fencing
from tests.harness.wait import wait_until

PAGE = [block.text for block in blocks([ROOT / "docs/operating/kubernetes.md"])]
API_SERVER, *ELECTED = COMPONENTS
SUBNET = "10.77.0."
VIRTUAL = f"{SUBNET}10"
KUBEADM_CONFIG = "/etc/kubernetes/kubeadm.yaml"
TIMEOUT = 240.0

# The overlay adds a mount point to /etc. The controller-manager creates a directory in /usr/libexec.
PREPARE = """
mount -t overlay -o lowerdir=$own/overlay:/etc none /etc
mount --bind $own/etc/kubernetes /etc/kubernetes
mount -t tmpfs none /usr/libexec
"""
# Without these, kubeadm looks for a default route, a container runtime and the newest release.
OF_NODE = """\
kubernetesVersion: {version}
---
apiVersion: kubeadm.k8s.io/v1beta4
kind: InitConfiguration
localAPIEndpoint: {{advertiseAddress: {address}}}
nodeRegistration: {{criSocket: "unix:///run/none.sock"}}
"""
_serial = itertools.count()


def block(start):
    """Return the page's block that begins with this text, with the addresses of the test network."""
    (text,) = (text for text in PAGE if text.startswith(start))
    return text.replace("192.0.2.", SUBNET)


class Watcher:
    """Watches the ConfigMaps, and records as an error every end of the watch but one kind.

    kube-apiserver ends a watch that is too slow for a burst of events, and counts that. The watcher resumes.
    """

    def __init__(self, api):
        self.names, self.errors = [], []
        self._api, self._is_closed, self._lock = api, False, threading.Lock()
        self._too_slow = self._count_too_slow()
        self._version = api.call(f"{CONFIG_MAPS}?limit=1")["metadata"]["resourceVersion"]
        self._sock = api.watch(CONFIG_MAPS, self._version)
        self._thread = threading.Thread(target=self._run)
        self._thread.start()

    def _count_too_slow(self):
        metrics = self._api.attempt("/metrics", timeout=TIMEOUT) or b""
        found = re.search(rb'^apiserver_terminated_watchers_total{.*"configmaps".*} (\d+)', metrics, re.M)
        return int(found[1]) if found else 0

    def _run(self):
        while True:
            self._read()
            with self._lock:
                if self._is_closed:
                    return
                if self.errors or (too_slow := self._count_too_slow()) <= self._too_slow:
                    self.errors.append("the watch has ended")
                    return
                print("kube-apiserver has ended a slow watch")
                self._too_slow = too_slow
                self._sock.close()
                self._sock = self._api.watch(CONFIG_MAPS, self._version)

    def _read(self):
        with suppress(OSError, ValueError), self._sock.makefile("rb") as lines:
            for event in map(json.loads, lines):
                if event["type"] == "ERROR":
                    self.errors.append(event["object"])
                    return
                self._version = event["object"]["metadata"]["resourceVersion"]
                if event["type"] == "ADDED":
                    self.names.append(event["object"]["metadata"]["name"])

    def close(self):
        with self._lock, suppress(OSError):
            self._is_closed = True
            socket.socket.shutdown(self._sock, socket.SHUT_RDWR)  # the reader still uses the TLS layer
        self._thread.join()
        self._sock.close()


class Writer:
    """Creates ConfigMaps all the time. `accepted` has the time at which each one was acknowledged."""

    def __init__(self, api):
        self.accepted = {}
        self._api, self._ends = api, threading.Event()
        self._thread = threading.Thread(target=self._run)
        self._thread.start()

    def _run(self):
        while not self._ends.wait(0.2):
            name = f"written-{next(_serial)}"
            if self._api.attempt(CONFIG_MAPS, config_map(name, name)):
                self.accepted[name] = time.monotonic()

    def close(self):
        self._ends.set()
        self._thread.join()


class ControlPlane:
    """The machines. Each runs the daemon, the gateway and the three components."""

    def __init__(self, cluster, outlets, directory):
        self.cluster, self.outlets = cluster, outlets
        self.processes = {}
        """The process of each node id and component."""
        self.accepted = set()
        """The names of all ConfigMaps that an API server has acknowledged."""
        self._configure()
        text = cluster[1].machine.path("etc/kubernetes/super-admin.conf").read_text()
        data = [base64.b64decode(one) for one in re.findall(r"-data: (\S+)", text)]
        (directory / "ca.crt").write_bytes(data[0])
        (directory / "client.pem").write_bytes(b"".join(data[1:]))
        client = cluster.network.add_host(8).name
        self.apis = {nodeid: Api(f"{SUBNET}{nodeid}", directory, client) for nodeid in cluster.nodes}
        self.virtual = Api(VIRTUAL, directory, client)

    def _configure(self):
        first, nodes = self.cluster[1].machine, self.cluster.nodes.values()
        for node in nodes:
            machine = node.machine
            for path in ("overlay/kubernetes", "etc/kubernetes/pki"):
                machine.path(path).mkdir(parents=True)
            machine.path("overlay/hosts").write_text(f"127.0.0.1 localhost {node.name}\n")
            machine.path("etc/corosync/amf.conf").write_text(block("service api"))
            machine.prepare = self.outlets.prepare + PREPARE
            machine.add_users()
        fence = partial(with_fencing, agent=NAME) if len(nodes) == 2 else str
        self.cluster.init(edit=lambda text: fence(text) + block("kv {"))
        *certificates, copy = block("aisctl gateway").splitlines()
        first.shell("\n".join(certificates))
        for node in nodes:
            machine, pki = node.machine, "etc/kubernetes/pki"
            if machine is not first:
                pipe_over_ssh(copy, first, machine)
                for file in (*first.path(pki).glob("*ca.*"), *first.path(pki).glob("sa.*")):
                    shutil.copy(file, machine.path(pki))
            version = machine.run([program("kubeadm"), "version", "-o", "short"]).strip()
            own = OF_NODE.format(version=version, address=machine.host.address)
            machine.path(KUBEADM_CONFIG).write_text(block("apiVersion") + own)
            for phase in ("certs", "kubeconfig", "control-plane"):
                words = [program("kubeadm"), "init", "phase", phase, "all", "--config", KUBEADM_CONFIG]
                machine.run(words, TIMEOUT)

    def run(self, nodeid, command):
        """Run a command with this checkout's programs, and return its output."""
        return self.cluster[nodeid].machine.shell(command)

    def type(self, nodeid, start):
        """Run the commands of one of the page's blocks."""
        for command in block(start).splitlines():
            self.run(nodeid, command)

    def manifest(self, nodeid, name):
        return self.cluster[nodeid].machine.path(f"etc/kubernetes/manifests/{name}.yaml").read_text()

    def start_component(self, nodeid, name, *more):
        flags = *re.findall(r"^ +- (--.*)", self.manifest(nodeid, name), re.M), *more
        # All machines share the processors, and a daemon must restart within its lease.
        command = ["nice", program(name), *flags]
        self.processes[nodeid, name] = self.cluster[nodeid].machine.daemon(command, name)

    def cut_power(self, nodeid):
        self.cluster.network.unplug(nodeid)  # a machine without power closes no connections
        self.cluster[nodeid].machine.cut_power()

    def switch_on(self, *nodeids):
        """Boot these machines, and wait until their API servers are ready."""
        for nodeid in nodeids:
            self.cut_power(nodeid)
        self.cluster.heal()
        for nodeid in nodeids:
            node = self.cluster[nodeid]
            node.machine.host.ip("address", "flush", "dev", "eth0", "to", VIRTUAL)
            self.outlets.switch_on(node.name)
            self.cluster.network.plug_in(nodeid)
            node.start()
            node.machine.daemon(gateway_command(), "gateway")
        # A component exits if its server is absent for long, and no kubelet would start it again.
        for nodeid in nodeids:
            self.wait(lambda n=nodeid: self.run(n, "ss -Htln sport 2379"), "the gateway listens")
            self.start_component(nodeid, API_SERVER)
        for nodeid in nodeids:
            self.wait_ready(nodeid)
            for name in ELECTED:
                self.start_component(nodeid, name)

    def wait_ready(self, nodeid):
        self.wait(lambda: self.apis[nodeid].attempt("/readyz"), f"node {nodeid} is ready")

    def exited(self, nodeid):
        """Return the components of a node that have exited."""
        return [name for name in COMPONENTS if self.processes[nodeid, name].poll() is not None]

    def leader(self, name):
        """Return the id of the node that holds a component's lease."""
        lease = self.virtual.call(f"/apis/coordination.k8s.io/v1/namespaces/kube-system/leases/{name}")
        return int(re.match(r"node(\d)", lease["spec"]["holderIdentity"])[1])

    def move_address(self, nodeid):
        """Move the virtual IP to a node, which then wins a fence race."""

        def is_there():
            return f"{VIRTUAL}/" in self.cluster[nodeid].machine.host.ip("address")

        if not is_there():
            self.run(nodeid, f"aisctl service move api node{nodeid}")
        self.wait(lambda: is_there() and self.virtual.attempt("/readyz"), "the virtual IP has moved")

    def wait_controllers(self):
        """Wait until the controller-manager has made a pod for a new Deployment, and the scheduler saw it."""
        name = f"app-{next(_serial)}"
        labels, containers = {"app": name}, [{"name": "app", "image": "none.invalid/app"}]
        template = {"metadata": {"labels": labels}, "spec": {"containers": containers}}
        spec = {"selector": {"matchLabels": labels}, "template": template}
        body = {"metadata": {"name": name}, "spec": spec}
        self.wait(lambda: self.virtual.attempt("/readyz"), "the virtual IP answers")
        self.virtual.call("/apis/apps/v1/namespaces/default/deployments", body)
        pods = f"/api/v1/namespaces/default/pods?labelSelector=app%3D{name}"
        self.wait(lambda: b"Unschedulable" in (self.virtual.attempt(pods) or b""), "the controllers work")

    def stored(self, nodeid):
        """Return the names of the ConfigMaps, from a consistent list."""
        return {item["metadata"]["name"] for item in self.apis[nodeid].call(CONFIG_MAPS)["items"]}

    def wait(self, condition, what):
        """Wait for a condition, and show the logs if it does not come."""
        return wait_until(condition, TIMEOUT, lambda: f"{what}\n{self.logs()}", poll=0.5)

    def log(self, nodeid, name):
        file = self.cluster[nodeid].machine.path(f"var/log/corosync/{name}")
        return file.read_text(errors="replace") if file.exists() else ""

    def logs(self):
        logs = itertools.product(self.cluster.nodes, ("executive", "gateway", *COMPONENTS))
        return "\n".join(f"--- {log}\n{self.log(*log)[-1200:]}" for log in logs)


@contextmanager
def control_plane(directory, count):
    """Yield a working control plane on two or three nodes, with aisexec's default timeouts."""
    with ExitStack() as stack:
        cluster = stack.enter_context(DropInCluster("a" * count, directory))
        machines = {node.name: node.machine for node in cluster.nodes.values()}

        def switch_off(name):
            cluster.network.unplug(int(name[-1]))
            machines[name].switch_off()

        outlets = stack.enter_context(Outlets(directory / "outlets", machines, switch_off))
        outlets.inject_fault("slow", str(FENCE_SECONDS))
        plane = ControlPlane(cluster, outlets, directory)
        plane.switch_on(*cluster.nodes)
        plane.wait_controllers()
        yield plane
