"""The import converts fence plugins, watchdog fencing, DLM and failure policies, or says why it does not."""

import os
import shlex
import subprocess

import pytest

from aisexec_tools.aisctl.config import name_of
from aisexec_tools.importing.accounting import Verdict
from aisexec_tools.importing.command import convert, translate
from aisexec_tools.importing.reading import UnreadableError
from aisexec_tools.importing.translation import glue
from tests.harness.shared.unit.pacemaker_import import NODES, VIP, blocks, checked, crm

pytestmark = pytest.mark.tier("ci")

POWER = "primitive f stonith:fence_dummy\n"
SBD = "primitive f stonith:external/sbd params pcmk_delay_max=30s"
IPMI = "primitive f stonith:external/ipmi params hostname=ALPHA ipaddr=192.0.2.101 userid=u passwd=hush"
LIBVIRT = "primitive f stonith:external/libvirt params hostlist=alpha:vm1,beta hypervisor_uri=test:///default"
EC2 = "primitive f stonith:external/ec2"
DLM = "primitive dlm ocf:pacemaker:controld op monitor interval=30s on-fail=fence\n"
LOCKING = f"{DLM}clone locking dlm meta ordered=true interleave=true\n"


@pytest.fixture(autouse=True)
def sbd_file(tmp_path, monkeypatch):
    monkeypatch.setattr(glue, "SBD_FILES", (str(tmp_path / "sbd"),))
    return tmp_path / "sbd"


def fenced(text):
    return crm(f"{VIP}{text}\n", NODES)


def lines(result, *keys):
    found = (line.strip().partition(": ") for line in result.corosync.splitlines())
    return [value for key, _, value in found if key in keys]


def reasons(result):
    return "\n".join(one.reason for one in result.remarks)


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        (f"{SBD} sbd_device='/dev/a; /dev/b'\nproperty stonith-timeout=144",
         ["fence_sbd devices=/dev/a,/dev/b power_timeout=144 action=reboot"]),
        (f"{IPMI} interface=lanplus priv=OPERATOR",
         ["fence_ipmilan ip=192.0.2.101 username=u password=hush lanplus=1 privlvl=operator action=reboot",
          "alpha"]),
        (f"{EC2} params pcmk_host_map=alpha:i-0a;beta:i-0b",
         ["fence_aws action=reboot", "alpha plug=i-0a", "beta plug=i-0b"]),
        (f"{EC2} params tag=ha profile=cluster\nproperty stonith-action=off",
         ["/usr/sbin/stonith -t external/ec2 -T off tag=ha profile=cluster"]),
        (EC2, ["/usr/sbin/stonith -t external/ec2 -T reset tag=Name"]),
        ("primitive f stonith:external/vcenter params VI_SERVER=vc VI_CREDSTORE=/c HOSTLIST='alpha=A;beta'",
         ["/usr/sbin/stonith -t external/vcenter -T reset VI_SERVER=vc VI_CREDSTORE=/c"
          " HOSTLIST='alpha=A;beta'", "alpha", "beta"]),
        ("primitive f stonith:fence_gce params port=beta", ["fence_gce port=beta action=reboot", "beta"]),
    ],
)  # fmt: skip
def test_device_is_replaced_and_the_report_says_so(text, expected):
    result = fenced(text)
    assert lines(result, "agent", "node") == expected
    assert (list(blocks(result)), result.verdict) == (["vip"], Verdict.DIFFERENT)
    assert "hush" not in result.amf


@pytest.mark.parametrize(
    "text",
    [
        f"{SBD} crashdump=true",
        f"{IPMI} passwd_method=file",
        f"{IPMI} interface=open",
        f"{IPMI} colour=red",
        IPMI.replace("hostname=ALPHA", ""),
        IPMI.replace("userid=u", ""),
        f"{LIBVIRT} reset_method=reboot",
        f"{LIBVIRT} pcmk_host_map=alpha:other",
        f"{EC2} params unknown_are_stopped=true",
        f"{EC2} params port=i-0a",
        f"{EC2} params profile=cluster pcmk_host_map=alpha:i-0a",
        "primitive f stonith:/usr/sbin/stonith",
    ],
)
def test_plugin_whose_meaning_would_change_holds_the_services_back(text):
    assert fenced(text).left_out == ("vip",)


@pytest.mark.parametrize("device", [SBD, "primitive f stonith:fence_sbd"])
def test_disks_of_sbd_come_from_its_configuration_or_are_asked_for(device, sbd_file):
    result = fenced(device)
    assert (list(blocks(result)), result.exit_status) == (["vip"], 3)
    assert "replace SBD_DEVICE" in reasons(result)
    sbd_file.write_text('#SBD_DEVICE="/dev/old"\nSBD_DEVICE="/dev/a;/dev/b"\n')
    result = fenced(device)
    ((sbd,),) = checked(result)["beta"]
    assert (sbd.program, sbd.options["devices"], result.exit_status) == ("fence_sbd", "/dev/a,/dev/b", 0)


@pytest.mark.skipif(
    not os.path.exists("/usr/lib/stonith/plugins/external/libvirt"), reason="cluster-glue is not installed"
)
@pytest.mark.parametrize("status", [0, 1])
def test_custom_command_runs_the_real_plugin_and_reports_its_failure(status, tmp_path):
    for name, text in (("virsh", f'echo "$@" >> {tmp_path}/calls; exit {status}'), ("ha_log.sh", "")):
        (tmp_path / name).write_text(f"#!/bin/sh\n{text}\n")
        (tmp_path / name).chmod(0o755)
    result = fenced(f"{LIBVIRT}\nproperty stonith-action=off")
    command, *nodes = lines(result, "agent", "node")
    assert nodes == ["alpha", "beta"]
    environment = {"PATH": f"{tmp_path}:/usr/bin:/bin"}
    done = subprocess.run([*shlex.split(command), "alpha"], env=environment, check=False, timeout=60)
    assert (tmp_path / "calls").read_text().startswith("-c test:///default destroy vm1\n")
    assert bool(done.returncode) == bool(status)


@pytest.mark.parametrize(("wait", "timeout"), [("10", "5"), ("-1", "6"), ("1s", "2"), ("10min", "120")])
def test_watchdog_fencing_becomes_self_fencing(wait, timeout):
    result = fenced(f"property stonith-watchdog-timeout={wait}")
    assert lines(result, "watchdog_timeout", "self_fence") == [timeout, "yes"]
    assert (list(blocks(result)), result.verdict) == (["vip"], Verdict.DIFFERENT)
    assert "without fencing" not in reasons(result)


def test_failover_time_counts_on_the_watchdog(tmp_path):
    (tmp_path / "c.crm").write_text(f"{NODES}{VIP}property stonith-watchdog-timeout=10\n")
    setup, time = convert(str(tmp_path / "c.crm")).failover[:2]
    assert "a watchdog" in setup
    assert "21.8 s" in time


@pytest.mark.parametrize(
    "text",
    [
        f"{NODES}{SBD} sbd_device=/dev/a\n",
        f"node 1: alpha\nnode 2: beta\n{POWER}",
        f"{NODES}property stonith-enabled=false\n",
    ],
)
def test_self_fencing_is_left_out_where_it_cannot_work(text):
    result = crm(f"{VIP}property stonith-watchdog-timeout=10\n", text)
    assert (lines(result, "self_fence"), result.exit_status) == ([], 0)


def test_ordered_clone_of_controld_becomes_dlm():
    result = fenced(POWER + LOCKING)
    assert blocks(result)["locking"] == "agent = ocf:aisexec:dlm; every = 30s; copies = all"
    for difference in ("replaces controld", "not in turn", "fenced only if the stop fails"):
        assert difference in reasons(result)


@pytest.mark.parametrize(
    "text",
    [
        f"{LOCKING}property stonith-watchdog-timeout=10",
        f"{LOCKING}primitive f stonith:fence_scsi",
        f"{LOCKING}{IPMI}",
        f"{POWER}{LOCKING}primitive other ocf:pacemaker:controld",
        POWER + LOCKING.replace("controld", "controld params args='-f 0'"),
    ],
)
def test_dlm_that_the_daemon_would_refuse_is_commented_out(text):
    assert list(blocks(fenced(text))) == ["vip"]


def test_clones_run_beside_a_primary_on_every_node():
    result = crm(
        "primitive s Stateful\nms disk s meta master-max=3\nprimitive a systemd:a\nprimitive b systemd:b\n"
        "clone files a\nclone app b\ncolocation x inf: files disk:Master\ncolocation y inf: app files\n"
    )
    assert blocks(result)["files"] == "unit = a.service; copies = 3; with = disk"
    assert blocks(result)["app"] == "unit = b.service; copies = 3; with = files"


def test_failed_stops_block_only_if_all_do():
    blocking = f"{POWER}primitive a systemd:a op stop on-fail=block\n"
    result = crm(blocking, NODES)
    assert (lines(result, "fence_failed_stop"), list(blocks(result))) == (["no"], ["a"])
    result = fenced(blocking)
    assert (lines(result, "fence_failed_stop"), result.left_out) == ([], ("a",))


@pytest.mark.parametrize(
    ("text", "options", "verdict"),
    [
        ("property dc-version=1.1.18 default-resource-stickiness=100", "", "exact"),
        ("property default-resource-stickiness=100", "", "different"),
        ("property dc-version=1.1.18 default-resource-stickiness=100\nrsc_defaults resource-stickiness=0",
         "; failback = yes", "exact"),
        ("property placement-strategy=balanced", "; failback = yes", "different"),
    ],
)  # fmt: skip
def test_properties_of_placement(text, options, verdict):
    result = crm(f"primitive a systemd:a\nlocation l a 50: beta\n{text}\n")
    assert blocks(result)["a"] == f"unit = a.service; nodes = beta alpha gamma{options}"
    assert result.verdict.value == verdict


def test_old_default_timeout_yields_to_the_operations_own():
    result = crm("primitive a systemd:a op stop timeout=9\nproperty default-action-timeout=40\n")
    assert blocks(result)["a"] == "unit = a.service; check_timeout = 40s; start = 40s; stop = 9s"


def test_demotion_after_a_failure_becomes_a_restart():
    result = crm("primitive s Stateful op monitor interval=5 role=Promoted on-fail=demote\nms db s\n")
    assert (list(blocks(result)), "not only demoted" in reasons(result)) == (["db"], True)


def test_comments_do_not_decide_the_kind_of_a_file():
    devices = (f"primitive f-{n} stonith:fence_dummy params pcmk_host_list={n}\n" for n in ("alpha", "beta"))
    result = fenced("".join(devices) + "fencing_topology alpha: f-alpha beta: f-beta")
    assert "#     nodelist {" in result.amf
    assert name_of("out", result.amf) == "amf.conf"
    assert name_of("out", f"\ufeff  totem {{\n}}\n{result.corosync}") == "corosync.conf"
    assert list(blocks(fenced(f"{POWER}# pcs resource create vip IPaddr2"))) == ["vip"]
    with pytest.raises(UnreadableError, match="not a Pacemaker"):
        translate("# the first node of the group\nhello\n", "FILE")


@pytest.mark.parametrize("start", ["pcs", "sudo pcs -f cib", "[root@a ~]# /usr/sbin/pcs"])
def test_script_of_pcs_commands_gets_one_message(start):
    script = f"#!/bin/sh\n# primitive a\n{start} resource create a Dummy --group web\npcs property set a=b\n"
    with pytest.raises(UnreadableError, match="script of pcs commands") as error:
        translate(script, "FILE")
    assert (error.value.line, "pcs cluster cib" in error.value.write) == (3, True)


def test_mount_keeps_the_stop_timeout_after_which_it_is_freed_or_fenced():
    mount = "primitive data Filesystem params device=/dev/sdb directory=/srv/data fstype=ext4"
    result = crm(f"{POWER}{mount} op stop timeout=60s on-fail=fence\n", NODES)
    assert blocks(result) == {"data": "mount = /dev/sdb /srv/data ext4; stop = 60s"}
    assert "fence_failed_stop" not in result.corosync


@pytest.mark.parametrize(
    ("agent", "options", "is_named"),
    [
        ("fence_ipmilan", "method=Cycle", True),
        ("fence_ipmilan", "method=cycle pcmk_reboot_action=off", False),
        ("fence_ipmilan", "", False),
        ("fence_gce", "method=cycle", False),
        ("fence_gce", "earlyexit=1", True),
        ("fence_sbd", "method=cycle devices=/dev/a", False),
    ],
)
def test_cycle_that_is_not_followed_is_named(agent, options, is_named):
    result = fenced(f"primitive f stonith:{agent} params pcmk_host_list=alpha {options}")
    assert ("method=cycle is not followed" in reasons(result)) == is_named


@pytest.mark.parametrize("relation", ["group g vip lb", "group g lb vip", "colocation c inf: lb vip"])
def test_address_beside_azure_lb_is_not_probed(relation):
    result = crm(f"{VIP}primitive lb azure-lb params port=61000\n{relation}\n")
    (service,) = (text for text in blocks(result).values() if "address" in text)
    assert "address_probe = no" in service
    assert "ARP" in reasons(result)
    assert "address_probe" not in crm(VIP).amf
