"""The start checks agree with a real systemd, and find nothing wrong with Debian's units and agents."""

import json
import shlex
import shutil
from contextlib import closing

import pytest

from aisexec.config.inspection import ASKED_MAX
from aisexec.config.types.cluster import OCF_ROOT
from aisexec.config.types.prerequisites import Need, fails_validation, prerequisites
from tests.drop_in import debian
from tests.drop_in.deb import package_for
from tests.drop_in.readers import Site
from tests.harness.failover import described
from tests.harness.reader import SUBNET, init_cluster

pytestmark = pytest.mark.timeout(1800)  # This includes building the package.

MORE_SERVERS = "nginx postgresql patroni bind9 unbound resource-agents kmod"
INSTALL = """
printf '#!/bin/sh\nexit 101\n' >/usr/sbin/policy-rc.d
chmod +x /usr/sbin/policy-rc.d
dpkg --install /root/more/*.deb /root/aisexec*.deb
systemctl daemon-reload
"""
INSPECTOR = "/usr/lib/aisexec/bin/python -c 'from aisexec.config.inspection import main; main()'"


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    if reason := debian.missing():
        pytest.skip(reason)
    packages = debian.downloaded("12", "servers", MORE_SERVERS)
    site = Site("12", tmp_path_factory.mktemp("site"), ["alpha"], package_for("12"), "servers")
    with closing(site):
        machine = site.machines["alpha"]
        shutil.copytree(packages, machine.path("/root/more"))
        machine.run(INSTALL, 600)
        yield machine


def cluster_with(lines):
    return described(f"service s {{\n{lines}\n}}\n", 2)


def wanted_for(lines):
    (wanted,) = prerequisites(cluster_with(lines), 1).values()
    return wanted


def inspect(node, wanted):
    """Return the inspector's findings as pairs of the inspected name and the problem."""
    answers = []
    while len(answers) < len(wanted):  # Each unit has several prerequisites, so systemd is asked about all.
        status, output = node.call(INSPECTOR, keys=json.dumps(wanted[len(answers) :][: 2 * ASKED_MAX]))
        assert status == 0, output
        answers += json.loads(output)
    return [(one.words[0], answer[0]) for one, answer in zip(wanted, answers, strict=True) if answer]


def inspect_units(node, units):
    return inspect(node, [one for unit in units for one in wanted_for(f"unit = {unit}")])


NOT_INSTALLED = {"rc-local.service": "/etc/rc.local", "quotaon.service": "/sbin/quotaon"}
"""The units that systemd ships for programs that the node lacks."""


def test_units_of_debian_have_no_finding_except_that_they_are_enabled(node):
    listed = map(str.split, node.run("systemctl list-unit-files --type=service --no-legend").splitlines())
    units = [name for name, state, *_ in listed if state != "masked" and "@." not in name]
    units += ["postgresql@15-main.service", "redis-server@a.service", "mariadb@a.service", "user@0.service"]
    assert len(units) > 100

    findings = inspect_units(node, units)

    for name in ("apache2", "haproxy", "mariadb", "named", "nginx", "redis-server", "smbd", "unbound"):
        assert (f"{name}.service", f"{name}.service is enabled") in findings
    others = {unit: problem for unit, problem in findings if not problem.endswith(" is enabled")}
    assert others == {
        unit: f"there is no program {program} for {unit} on this node"
        for unit, program in NOT_INSTALLED.items()
    }
    assert node.call(" || ".join(f"test -e {program}" for program in NOT_INSTALLED.values()))[0] == 1
    print(f"{len(units)} units")


POSTGRESQL = (
    "pgctl=/usr/lib/postgresql/15/bin/pg_ctl pgdata=/var/lib/postgresql/15/main socketdir=/run/postgresql"
    " config=/etc/postgresql/15/main/postgresql.conf"
)
REPLICA = "\nstandby = all"
AGENTS = (
    "Dummy",
    "Filesystem device=tmpfs directory=/mnt fstype=tmpfs",
    f"IPaddr2 ip={SUBNET}.77 cidr_netmask=24",
    f"IPsrcaddr ipaddress={SUBNET}.77 cidr_netmask=24",
    "anything binfile=/bin/sleep cmdline_options=1000",
    "apache",
    "mysql",
    "nginx",
    f"pgsql {POSTGRESQL}",
    "redis",
    f"galera wsrep_cluster_address=gcomm://alpha,beta{REPLICA}",
    f"mariadb{REPLICA}",
)
"""LVM, NFS and DRBD need kernel modules, and PAF installs corosync. Their own tests run the start checks."""


@pytest.mark.parametrize("agent", AGENTS, ids=lambda agent: agent.split()[0])
def test_stock_agent_has_no_finding(node, agent):
    lines = f"agent = ocf:heartbeat:{agent}"
    wanted = wanted_for(lines)
    assert inspect(node, [one for one in wanted if one.need is not Need.VALID_AGENT]) == []
    if any(one.need is Need.VALID_AGENT for one in wanted):
        (step,) = cluster_with(lines).units[0].components
        variables = {"OCF_ROOT": OCF_ROOT, "OCF_RESOURCE_INSTANCE": "s", **dict(step.env)}
        command = ["env", *map("=".join, variables.items()), step.instantiate[0], "validate-all"]
        status, output = node.call(shlex.join(command))
        assert not fails_validation(status), output


def write_unit(node, name, lines):
    """Write a service from lines that "|" separates. Unless they name a program, it runs `true`."""
    start = "" if "ExecStart=" in lines else "ExecStart=/bin/true|"
    kind = "" if "Type=" in lines else "Type=oneshot|"
    text = f"[Service]|{kind}{start}{lines}|".replace("|", "\n")
    node.path(f"/etc/systemd/system/{name}.service").write_text(text)


SETUP = "[Unit]|Requires=setup.service|After=setup.service"
WORKING = (
    "User=gone|Group=gone|DynamicUser=yes",
    "User=redis|WorkingDirectory=~",
    "EnvironmentFile=-/gone|WorkingDirectory=-/gone|ExecStartPre=-/gone|ExecStart=-/usr/bin/gone",
    "EnvironmentFile=/etc/default/ngin*",
    "RuntimeDirectory=%N|WorkingDirectory=/run/%N",
    "StateDirectory=%N:link|WorkingDirectory=/var/lib/link",
    "BindReadOnlyPaths=/usr/bin:/mnt|ExecStart=/mnt/true",
    "RootDirectory=/srv|BindReadOnlyPaths=/usr /lib -/lib64 /usr/bin:/jail|ExecStart=/jail/true",
    "ExecStartPre=/bin/cp /bin/true /opt|ExecStart=/opt/true",
    "ExecStartPre=/bin/cp /bin/true /usr/bin/%N|ExecStart=/usr/bin/%N",
    "ExecStart=/usr/bin/gone|ExecStart=|ExecStart=true|ExecStart=/bin/true",
    r'ExecStart=/bin/echo "a\n\nUser=gone\nEnvironmentFiles=/gone"',
    "[Unit]|Wants=gone.service",
    f"User=new|WorkingDirectory=/home/new|EnvironmentFile=/home/new/.profile|{SETUP}",
)
BROKEN = {
    "User=absent": "no user absent for",
    "Group=absent": "no group absent for",
    "User=late|ExecStartPre=+/usr/sbin/useradd late": "no user late for",
    "EnvironmentFile=/etc/hostname|EnvironmentFile=/a b": "no file /a b for",
    "EnvironmentFile=/late|ExecStartPre=+/bin/touch /late": "no file /late for",
    "WorkingDirectory=/gone|PrivateTmp=yes|RuntimeDirectory=%N": "no directory /gone for",
    "WorkingDirectory=/late|ExecStartPre=+/bin/mkdir /late": "no directory /late for",
    "ExecStart=/opt/gone|PrivateTmp=yes|[Unit]|Wants=network-online.target": "no program /opt/gone for",
    'ExecStart="/usr/%U b"': "no program /usr/0 b for",
    "ExecStartPre=/bin/true|ExecStart=@/usr/bin/gone name": "no program /usr/bin/gone for",
    "ExecStartPre=/etc/passwd -t|ExecStart=/etc/passwd": "is not executable",
    "Type=simple|ExecStart=/bin/true|ExecStart=/bin/true": "has a bad setting",
    r"[Unit]|Requires=a\x2db.service": r"no unit a\x2db.service for",
    "[Unit]|BindsTo=rc.service": "rc.service is masked",
}


def test_unit_has_a_finding_only_if_its_start_fails(node):
    cases = {f"case{number}.service": lines for number, lines in enumerate((*WORKING, *BROKEN))}
    write_unit(node, "setup", "ExecStart=/usr/sbin/useradd --create-home new")
    for unit, lines in cases.items():
        write_unit(node, unit.removesuffix(".service"), lines)

    findings = {cases[unit]: problem for unit, problem in inspect_units(node, cases)}

    failed = {lines for unit, lines in cases.items() if node.call(f"systemctl start {unit}")[0]}
    assert failed == set(BROKEN)
    assert set(findings) == failed
    for lines, words in BROKEN.items():
        assert words in findings[lines]


def test_earlier_mount_may_provide_what_a_unit_needs(node):
    files = "EnvironmentFile=/mnt/a|WorkingDirectory=/mnt/b|ExecStart=/mnt/c"
    write_unit(node, "on-disk", f"{files}|[Unit]|Requires=mnt.mount")
    assert inspect_units(node, ["on-disk"])
    assert inspect(node, wanted_for("mount = /dev/null /mnt\nunit = on-disk")) == []


def test_unit_counts_as_enabled_only_if_its_target_starts_at_boot(node):
    write_unit(node, "shop", "Type=simple|ExecStart=/bin/sleep 77|[Install]|WantedBy=shop.target")
    write_unit(node, "opener", "[Unit]|Wants=shop.target|[Install]|WantedBy=multi-user.target")
    node.run("echo [Unit] >/etc/systemd/system/shop.target; systemctl enable shop")
    init_cluster({"alpha": node})

    for line in ("unit = shop.service", "run = /bin/sleep 77"):
        node.path("/root/amf.conf").write_text(f"service s {{\n{line}\n}}\n")
        node.run("systemctl disable opener")
        assert inspect(node, wanted_for(line)) == []
        assert "shop.service" not in node.run("aisctl config check /root/amf.conf")

        node.run("systemctl enable opener")
        assert [problem for _, problem in inspect(node, wanted_for(line))] == ["shop.service is enabled"]
        status, output = node.call("aisctl config check /root/amf.conf")
        assert status != 0
        assert "systemctl disable --now shop.service" in output
