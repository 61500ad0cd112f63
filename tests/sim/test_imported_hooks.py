"""Imported notify scripts get keepalived's states. A real shell runs the hooks of a simulated cluster."""

import json
import subprocess

import pytest

from aisexec.services.failover.alerts import hooks
from aisexec_ipc.layouts.amf import Operation
from aisexec_tools.importing.keepalived import import_keepalived
from tests.harness.failover import Failover

KEEPALIVED = """\
vrrp_instance web {
    interface eth1
    nopreempt
    virtual_ipaddress { 192.0.2.100/24 }
    notify_master "/bin/echo master" root
    notify_backup "/bin/echo backup" root
    notify_fault "/bin/echo fault" root
    notify_stop "/bin/echo stop" root
    notify /bin/echo root
}
"""


def imported():
    return import_keepalived(KEEPALIVED, "keepalived.conf").amf


def lose_link(cluster):
    cluster.node("alpha").guard.kernel.set_carrier("eth1", is_up=False)


def cut_off(cluster):
    cluster.partition([1], list(cluster.nodes)[1:])


def pull_cable(cluster):
    lose_link(cluster)
    cut_off(cluster)


def disable(cluster):
    cluster.reload(imported().replace("service web {", "service web {\nenabled = no"))


EVENTS = {
    "cable": (pull_cable, "FAULT"),
    "partition": (cut_off, "FAULT"),
    "link": (lose_link, "FAULT"),
    "standby": (lambda cluster: cluster.order(Operation.LOCK, "alpha"), "BACKUP"),
    "stop": (lambda cluster: cluster.order(Operation.LOCK, "web"), "BACKUP"),
    "move": (lambda cluster: cluster.order(Operation.SI_SWAP, "web", "beta"), "BACKUP"),
    "disabled": (disable, "BACKUP"),
    "removed": (lambda cluster: cluster.reload("service other {\nrun = /bin/other\n}\n"), "BACKUP"),
    "shutdown": (lambda cluster: cluster.node("alpha").leave(), "STOP"),
}


@pytest.mark.tier("all", after=1)
@pytest.mark.parametrize(("nodes", "event"), [*((2, event) for event in EVENTS), (3, "cable")])
def test_master_that_gives_up_its_address_tells_the_scripts_why(nodes, event, monkeypatch):
    printed = []
    hook_command = hooks.hook_command

    def run_on_alpha(*arguments):
        command = hook_command(*arguments)
        hook = json.loads(command.input)
        if hook["env"]["AISEXEC_NODE"] == "alpha":
            printed.append(subprocess.check_output(hook["argv"], env=hook["env"], text=True).strip())
        return command

    monkeypatch.setattr(hooks, "hook_command", run_on_alpha)
    cluster = Failover(imported(), nodes).start()
    cluster.pass_time(5)
    priority = 99 + nodes
    assert printed[-2:] == ["master", f"INSTANCE web MASTER {priority}"]
    printed.clear()
    act, state = EVENTS[event]
    act(cluster)
    cluster.pass_time(10)
    assert printed == [state.lower(), f"INSTANCE web {state} {priority}"]
