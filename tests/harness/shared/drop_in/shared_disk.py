"""Installs the Debian package on machines with a shared disk, writes to that disk, and waits for results."""

from __future__ import annotations

from tests.harness.reader import init_cluster
from tests.harness.wait import wait_until

NAMES = ("alpha", "beta", "gamma")
TIMEOUT = 90.0

# It keeps changing metadata, so that an unmount always has something to write.
WRITER = """\
#!/bin/sh
cd /srv/data
for number in $(seq 20); do echo $SA_AMF_NODE >$SA_AMF_NODE.$number; sync $SA_AMF_NODE.$number .; done
touch /run/written
while :; do mkdir -p scratch; rmdir scratch; sleep 0.05; done
"""


def install_and_init(site):
    for machine in site.machines.values():
        machine.run("apt-get install --yes --no-install-recommends /root/aisexec_*.deb", 300)
    init_cluster(site.machines)


def see(machine, script, text=""):
    def explain():
        log = machine.call("aisctl status || true; journalctl -n 30 --no-pager -u corosync")[1]
        return f"{script} on {machine} does not say {text!r}:\n{machine.call(script)[1]}\n{log}"

    def is_seen():
        status, output = machine.call(script)
        return text in output if text else status == 0

    wait_until(is_seen, TIMEOUT, explain, poll=0.2)
