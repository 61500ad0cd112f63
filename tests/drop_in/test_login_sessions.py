"""At a shutdown, systemd leaves a server in a login session to the cluster, and ends other sessions early."""

import re
import time
from contextlib import ExitStack

import pytest

from tests.drop_in import debian
from tests.drop_in.deb import package_for, released_package
from tests.drop_in.year.recipe import apply
from tests.drop_in.year.servers import OUTLETS, SPARE, Servers
from tests.failover import outlets
from tests.harness.reader import init_cluster, with_fencing
from tests.harness.released import PREVIOUS
from tests.harness.shared.drop_in.shared_disk import see

pytestmark = pytest.mark.timeout(1800)
"""The timeout includes building the package."""

SHUTDOWN_MAX = 20.0
"""Less than the 25 s for which su would wait for logind, and than any timeout of systemd."""

SERVER = f"""\
#!/bin/sh
trap 'trap "" TERM HUP; echo $1 ends >>{OUTLETS}/events/log; exit 0' TERM HUP
echo $$ >/tmp/$1.pid
while :; do sleep 0.1; done
"""

# The stop opens another session, as many agents do.
AGENT = """\
#!/bin/sh
is_running() { [ -s /tmp/agent.pid ] && kill -0 $(cat /tmp/agent.pid) 2>/dev/null; }
case $1 in
meta-data) echo '<resource-agent name="login"><actions/></resource-agent>' ;;
start) su - shop -c 'setsid server agent >/dev/null 2>&1 &'; until is_running; do sleep 0.1; done ;;
monitor) su - shop -c true; is_running || exit 7 ;;
stop)
    is_running || exit 0
    su - shop -c 'kill $(cat /tmp/agent.pid)'
    while is_running; do sleep 0.1; done ;;
esac
"""

# The unit's main process logs in late, as with PAMName= on a busy machine.
UNITS = {
    "pam": "ExecStart=/bin/sh -c \"sleep 3; exec runuser -l daemon -s /bin/sh -c 'exec server unit'\"",
    "last": (
        "ExecStart=/bin/sleep infinity\n"
        f"ExecStop=/bin/sh -c 'sleep 3; echo the last step stops >>{OUTLETS}/events/log'"
    ),
}

SERVICES = """\
service db {
    agent = ocf:test:login
    every = 1h
    run = runuser -l daemon -s /bin/sh -c "exec server program"
    unit = pam.service
    unit = last.service
    nodes = alpha
}
"""

JOBS = """\
service jobs {
    run = sh -c "while :; do su - shop -c 'sleep 2; echo >>/tmp/jobs'; sleep 1; done"
    nodes = alpha
}
"""

# As GFS2 in fstab, with a stand-in for DLM. The dash gives the mount's unit a backslash.
DLM = "[Unit]\nAfter=corosync.service\n[Service]\nExecStart=/bin/sleep infinity\n"
FSTAB = "none /mnt/shared-disk tmpfs _netdev,x-systemd.requires=dlm.service 0 0"
MOUNT = "mnt-shared\\x2ddisk.mount"

TARGETS = "systemctl list-units --plain --no-legend --state=active 'corosync-session@*' | grep -o '^[^ ]*'"
STEPS = ("unit", "program", "agent")


@pytest.fixture
def new_cluster(tmp_path):
    if reason := debian.missing():
        pytest.skip(reason)

    def start(release="12", package=None, has_third_vote=False):
        servers = Servers(tmp_path, package_for(release), "redis", undo, release=release)
        if not has_third_vote:
            servers.cut_power(SPARE)
        nodes = {name: servers[name] for name in servers.running()}
        for name in nodes:
            servers.install(name, package)
            prepare(servers[name])
        init_cluster(nodes, edit=lambda text: text if has_third_vote else with_fencing(text, outlets.NAME))
        for name in nodes:
            servers[name].run("systemctl daemon-reload; systemctl enable --now corosync")
        alpha = servers["alpha"]
        see(alpha, "aisctl status")
        apply(alpha, "amf.conf", SERVICES)
        see(alpha, "systemctl is-active last")
        alpha.run("systemd-run runuser -l shop -c 'exec server bystander'")
        for name in (*STEPS, "bystander"):
            see(alpha, f"grep /session- /proc/$(cat /tmp/{name}.pid)/cgroup")
        return servers

    with ExitStack() as undo:
        yield start


def prepare(machine):
    machine.run(f"useradd --create-home shop; mkdir -p /usr/lib/ocf/resource.d/test {OUTLETS}/events")
    machine.run(f"install -m 666 /dev/null {OUTLETS}/events/log; systemctl disable --now redis-server")
    for path, text in {"/usr/bin/server": SERVER, "/usr/lib/ocf/resource.d/test/login": AGENT}.items():
        machine.path(path).write_text(text)
        machine.path(path).chmod(0o755)
    for name, lines in UNITS.items():
        machine.path(f"/etc/systemd/system/{name}.service").write_text(f"[Service]\n{lines}\n")


def await_order(machine):
    for name in STEPS:
        scope = f"$(grep -o 'session-.*' /proc/$(cat /tmp/{name}.pid)/cgroup)"
        see(machine, f"systemctl is-active corosync-session@$(basename {scope} .scope).target")


def shut_down(servers):
    began = time.monotonic()
    servers.shut_down("alpha")
    seconds = time.monotonic() - began
    events = (servers.outlets.directory / "events" / "log").read_text().splitlines()
    print(f"The shutdown took {seconds:.1f} s: {events}")
    assert seconds < SHUTDOWN_MAX
    assert not servers.fenced
    return events


def assert_shutdown_keeps_the_order(servers):
    ends = [f"{name} ends" for name in STEPS]
    assert shut_down(servers) == ["bystander ends", "the last step stops", *ends]


@pytest.mark.parametrize("release", debian.RELEASES)
def test_shutdown_ends_only_other_sessions_before_the_cluster(new_cluster, release):
    servers = new_cluster(release)
    await_order(servers["alpha"])
    assert_shutdown_keeps_the_order(servers)


def test_servers_that_the_previous_release_has_started_are_covered_after_the_upgrade(new_cluster):
    servers = new_cluster(package=released_package(PREVIOUS))
    alpha = servers["alpha"]
    pids = alpha.run("cat /tmp/*.pid")
    servers.install("alpha")
    await_order(alpha)
    assert alpha.run("cat /tmp/*.pid") == pids
    assert_shutdown_keeps_the_order(servers)


@pytest.mark.parametrize("release", debian.RELEASES)
def test_sessions_do_not_delay_a_shutdown_in_maintenance(new_cluster, release):
    servers = new_cluster(release)
    await_order(servers["alpha"])
    servers["alpha"].run("aisctl maintenance on")
    assert {f"{name} ends" for name in STEPS} <= set(shut_down(servers))


def test_jobs_in_sessions_cause_no_reload(new_cluster):
    servers = new_cluster()
    alpha = servers["alpha"]
    reloads = "journalctl --no-pager --output=cat _PID=1 | grep -c ^Reloading"
    apply(alpha, "amf.conf", SERVICES + JOBS)
    see(alpha, "test -s /tmp/jobs")
    before = alpha.run(f"rm /tmp/jobs; {reloads}")
    see(alpha, "test $(wc -l </tmp/jobs) -ge 4")
    assert alpha.run(reloads) == before
    assert not alpha.run("systemctl list-units --no-legend --failed 'corosync*'").strip()
    assert_shutdown_keeps_the_order(servers)


def mount_after_the_daemon(machine):
    machine.path("/etc/systemd/system/dlm.service").write_text(DLM)
    machine.run(f"echo {FSTAB} >>/etc/fstab; systemctl daemon-reload")
    machine.run("systemctl start /mnt/shared-disk remote-fs.target systemd-user-sessions")
    apply(machine, "amf.conf", SERVICES + JOBS)  # A new session makes the guard search for a cycle at once.
    see(machine, "journalctl --no-pager -u corosync", f"Add nofail to the options of {MOUNT}")


def test_remote_mount_after_the_daemon_gives_a_warning_and_no_cycle(new_cluster):
    servers = new_cluster()
    alpha = servers["alpha"]
    mount_after_the_daemon(alpha)
    servers.shut_down("alpha")
    servers.switch_on("alpha")
    journal = alpha.run("journalctl --no-pager --output=cat _PID=1")
    assert "Unmounted" in journal.partition("Mounted " + MOUNT)[2]
    assert not re.findall(".*(?:ordering cycle|Found dependency).*", journal)


def test_remote_mount_with_nofail_keeps_the_order(new_cluster):
    servers = new_cluster()
    alpha = servers["alpha"]
    mount_after_the_daemon(alpha)
    alpha.run("sed -i s/_netdev/_netdev,nofail/ /etc/fstab; systemctl daemon-reload")
    await_order(alpha)
    assert_shutdown_keeps_the_order(servers)


def test_targets_last_as_long_as_their_sessions(new_cluster):
    """In two-node mode, the lease would not expire."""
    alpha = new_cluster(has_third_vote=True)["alpha"]
    await_order(alpha)
    targets = alpha.run(TARGETS)
    alpha.run("systemctl restart corosync")
    see(alpha, "aisctl service why db", "active")
    assert alpha.run(TARGETS) == targets
    alpha.run("aisctl service stop db")
    see(alpha, f"! {TARGETS}")
    alpha.run("aisctl service start db")
    await_order(alpha)

    alpha.run("systemctl kill --signal=STOP --kill-who=main corosync")  # The lease expires.
    see(alpha, f"! {TARGETS}")
    assert alpha.run("pgrep -c -x server").strip() == "1", "only the bystander is left"
