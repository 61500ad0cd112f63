"""Debian's Docker on the machines of the kind `containers`, with an image that has only busybox."""

import json

from tests.drop_in.year.servers import TIMEOUT
from tests.harness.reader import init_cluster
from tests.harness.shared.drop_in.shared_disk import see

ENGINE = {"storage-driver": "vfs", "bridge": "none", "iptables": False, "ip-forward": False, "ip-masq": False}
IMAGE = """
systemctl enable docker
systemctl restart docker
mkdir -p /root/image/bin
cp /bin/busybox /root/image/bin
tar -C /root/image -c . | docker import - shop
docker run --rm --network none shop /bin/busybox true
"""


def prepare_engine(machine):
    machine.path("/etc/docker").mkdir(exist_ok=True)
    machine.path("/etc/docker/daemon.json").write_text(json.dumps(ENGINE))
    machine.run(IMAGE, TIMEOUT)


def start_cluster(servers):
    init_cluster(servers.machines)
    for machine in servers.machines.values():
        machine.run("systemctl daemon-reload; systemctl enable --now corosync")
    see(servers["alpha"], "aisctl status")
