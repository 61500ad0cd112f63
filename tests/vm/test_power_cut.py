"""Cuts the power of a whole cluster, and checks what the journal and the ledger file have kept."""

from __future__ import annotations

import contextlib
from pathlib import Path

from aisexec.services.ledger.charter import Use
from aisexec.services.ledger.codec import decode_file
from tests.vm.machine import Guest
from tests.vm.manual import cluster_with_quorum_device, quorum_device
from tests.vm.writers import DurableWriter

PORT = 7500
SERVICE = "service web {\n    run = /bin/sleep 100000\n    nodes = alpha beta\n}\n"
SERVER_UNIT = f"""\
[Unit]
After=corosync.service
[Service]
ExecStart=/usr/bin/python3 /root/durable_server.py %H {PORT}
Restart=always
[Install]
WantedBy=multi-user.target
"""


def test_acknowledged_writes_and_the_ledger_survive(new_lab):
    lab = new_lab(2)
    alpha, beta = lab.guests
    lab.write("/etc/corosync/corosync.conf", cluster_with_quorum_device())
    lab.write("/etc/corosync/amf.conf", SERVICE)
    lab.write("/root/durable_server.py", Path(__file__).with_name("durable_server.py").read_text())
    lab.write("/etc/systemd/system/durable-server.service", SERVER_UNIT)
    with contextlib.ExitStack() as stack:
        stack.enter_context(quorum_device(lab))
        # Nothing flushes the disks after this, except the daemons themselves.
        units = "corosync corosync-qdevice durable-server"
        lab.run(f"SYSTEMCTL_SKIP_SYSV=1 systemctl enable {units}; sync; systemctl start {units}")
        writers = {guest.name: DurableWriter(lab.switch, (guest.address, PORT)) for guest in lab.guests}
        for writer in writers.values():
            stack.callback(writer.close)
        for name, writer in writers.items():
            writer.wait_for_writes(name, count=20)
        alpha.wait_for("aisctl status")

        # Maintenance changes the charter in the ledger file, just before the power fails.
        alpha.run("aisctl maintenance on")
        lab.each(Guest.pause)
        lab.each(Guest.cut_power)

        # Only its own disk can tell beta that alpha may keep its services without a lease.
        beta.power_on()
        beta.wait_up()
        charters, _, _ = decode_file(beta.run("cat /var/lib/corosync/ledger").encode(), beta.number)
        assert not charters.is_doubted
        assert Use.SERVICES in charters.ever_unleased_for(alpha.number)

        alpha.power_on()
        for name, writer in writers.items():
            writer.check(name)
        assert "maintenance" in beta.call("aisctl status")[1].lower()
    assert "Traceback" not in alpha.log() + beta.log()
