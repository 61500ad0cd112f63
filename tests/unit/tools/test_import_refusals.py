"""No refused part of an import can be applied, and its report agrees with `aisctl config check`."""

import pytest

from aisexec_tools.importing.accounting import Verdict
from aisexec_tools.importing.command import report, translate
from aisexec_tools.importing.failover import failover_lines
from tests.harness.shared.unit.pacemaker_import import NODES, UNFENCED, VIP, blocks, checked, crm

pytestmark = pytest.mark.tier("test")

PAIR = "node 1: alpha\nnode 2: beta\n"
POWER = 'primitive f stonith:fence_apc params ip=192.0.2.9 pcmk_host_list="alpha beta gamma"'
DISK = "primitive data Filesystem params device=/dev/sdb directory=/srv fstype=ext4"
SCSI = 'primitive f stonith:fence_scsi params devices=/dev/sdb pcmk_host_list="alpha beta gamma"\n'
PING = "primitive gw ocf:pacemaker:ping params host_list=192.0.2.1\nclone gws gw\n"


@pytest.mark.parametrize(
    "fencing",
    [
        "primitive f stonith:fence_pve params ip=192.0.2.9 plug=101\nlocation l f -inf: alpha",
        f"{POWER} plug=1",
        POWER.replace("fence_apc", "fence_ipmilan"),
        f"{POWER} pcmk_off_action=reboot",
        f"{POWER} meta target-role=Stopped",
        f"{POWER}\nfencing_topology alpha: f,missing",
    ],
)
def test_refused_fence_setting_comments_out_all_of_them(fencing):
    result = crm(f"{VIP}{fencing}\n", NODES)
    assert result.corosync.startswith("# NOT CONVERTED: line ")
    assert all(line.startswith("#") for line in result.corosync.splitlines())
    assert not any(checked(result).values())
    assert not blocks(result)
    assert "fence_device" not in result.amf
    assert "The fence settings for corosync.conf are commented out." in report(result)


def failover(result):
    return "\n".join(failover_lines(result, lambda path: ""))


def test_storage_fence_of_two_nodes_needs_an_operator():
    result = translate(PAIR + VIP + SCSI.replace(" gamma", ""), "FILE")
    assert result.verdict is Verdict.DIFFERENT
    assert "with two_node, only after a shutdown, a fence or confirm-off" in failover(result)
    assert "at most" not in failover(result)


def test_storage_fence_of_three_nodes_also_waits_for_the_lease():
    assert "the node's lease" in failover(crm(VIP + SCSI, NODES))


def test_disk_is_exact_only_with_a_fence():
    assert crm(f"{POWER}\n{DISK} op stop timeout=60s on-fail=fence\n", NODES).verdict is Verdict.EXACT
    result = crm(f"{DISK}\n")
    assert result.verdict is Verdict.DIFFERENT
    assert "only after confirm-off" in failover(result)


def test_colocation_with_a_ping_clone_is_converted_if_that_runs_everywhere():
    text = f"{VIP}{PING}location r vip rule -inf: not_defined pingd or pingd lt 1\n"
    together = "colocation c inf: vip gws\n"
    assert blocks(crm(text + together))["vip"] == "address = 192.0.2.10/24; node_checks = gw"
    assert not blocks(crm(f"{VIP}{PING}{together}location l gws -inf: alpha\n"))
    assert "vip" not in blocks(crm(text + together.replace("inf", "-inf")))


@pytest.mark.parametrize("option", ["clone-node-max=1", "clone-max=2", "globally-unique=false"])
def test_option_of_a_clone_has_no_effect_elsewhere(option):
    for text in (f"{VIP.strip()} meta {option}\n", f"{VIP}group g vip meta {option}\n"):
        assert crm(text, NODES + UNFENCED).verdict is Verdict.EXACT


def test_unique_primitive_in_a_clone_is_still_refused():
    assert not blocks(crm("primitive a systemd:a meta globally-unique=true\nclone c a\n"))
