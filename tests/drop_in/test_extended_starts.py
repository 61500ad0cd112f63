"""A unit on real systemd extends its start timeout, as MariaDB does in a crash recovery."""

import time
from contextlib import ExitStack

import pytest

from tests.drop_in import debian
from tests.drop_in.deb import package_for
from tests.drop_in.year.recipe import apply
from tests.drop_in.year.servers import SPARE, TIMEOUT, Servers
from tests.failover import outlets
from tests.harness.reader import init_cluster, with_fencing
from tests.harness.shared.drop_in.shared_disk import see
from tests.harness.wait import wait_until

pytestmark = pytest.mark.timeout(1800)
"""The timeout includes building the package."""

OWN_TIMEOUT = 35
DAEMONS_STOP_TIMEOUT = 90
EXTENDED = "has extended its start timeout, which it may do by 60 min"
RELOADS = "for _ in $(seq 20); do systemctl daemon-reload; done"
"""One may do no harm, because systemd first reads an extension that has arrived during the reload."""

# The files in /run say what the start on that node does. A hung unit also ignores SIGTERM.
SERVER = """\
#!/usr/bin/python3
import itertools, os, signal, socket, time
def notify(text):
    socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM).sendto(text.encode(), os.environ["NOTIFY_SOCKET"])
if os.path.exists("/run/hangs"):
    signal.signal(signal.SIGTERM, signal.SIG_IGN)
    signal.pause()
for tick in itertools.takewhile(lambda _: os.path.exists("/run/recovers"), itertools.count()):
    if tick % 15 == 0:
        notify("EXTEND_TIMEOUT_USEC=30000000")
    time.sleep(1)
notify("READY=1")
signal.pause()
"""
UNITS = {
    "db": f"Type=notify\nExecStart=/usr/sbin/db\nTimeoutStartSec={OWN_TIMEOUT}\nTimeoutStopSec=900",
    "web": "ExecStart=/bin/sleep infinity",
}
SERVICES = """\
service db {
    unit = db.service
    nodes = alpha beta
}
service web {
    unit = web.service
    nodes = alpha beta
}
"""


@pytest.fixture
def release():
    return "12"


@pytest.fixture
def has_third_vote():
    """In two-node mode a lease never expires. With a third vote, the cluster here has no fence device."""
    return False


@pytest.fixture
def servers(tmp_path, release, has_third_vote):
    if reason := debian.missing():
        pytest.skip(reason)
    with ExitStack() as undo:
        servers = Servers(tmp_path, package_for(release), "redis", undo, release=release)
        if not has_third_vote:
            servers.cut_power(SPARE)
        nodes = {name: servers[name] for name in servers.running()}
        for name, machine in nodes.items():
            servers.install(name)
            machine.path("/usr/sbin/db").write_text(SERVER)
            machine.path("/usr/sbin/db").chmod(0o755)
            for unit, lines in UNITS.items():
                machine.path(f"/etc/systemd/system/{unit}.service").write_text(f"[Service]\n{lines}\n")
        init_cluster(nodes, edit=lambda text: text if has_third_vote else with_fencing(text, outlets.NAME))
        for machine in nodes.values():
            machine.run("systemctl daemon-reload; systemctl enable --now corosync")
        see(servers["alpha"], "aisctl status")
        apply(servers["alpha"], "amf.conf", SERVICES)
        see(servers["alpha"], "systemctl is-active db; systemctl is-active web; aisctl status")
        yield servers


def shown(machine, name, unit="db"):
    return machine.run(f"systemctl show --value --property={name} {unit}").strip()


def begin_start(machine, behaviour):
    """Restart the service on this machine, and return the process id of the starting server."""
    machine.run(f"touch /run/{behaviour}; aisctl service restart db --no-wait")
    see(machine, "systemctl is-active db", "activating")
    see(machine, "systemctl show --property=SubState db", "=start\n")
    return shown(machine, "MainPID")


def begin_extended_start(machine):
    pid = begin_start(machine, "recovers")
    wait_until(lambda: EXTENDED in " ".join(status(machine).split()), TIMEOUT, lambda: status(machine), 1.0)
    assert shown(machine, "MainPID") == pid
    return pid


def status(machine):
    return machine.call("aisctl status")[1]


def assert_moves_to_beta(servers):
    see(servers["beta"], "systemctl is-active db")
    assert not servers["alpha"].init or servers["alpha"].call("pgrep -x db")[0]


@pytest.mark.parametrize("release", debian.RELEASES)
def test_extended_start_survives_the_reloads_for_other_units(servers):
    alpha = servers["alpha"]
    pid = begin_extended_start(alpha)
    print(status(servers["beta"]))
    alpha.run(f"aisctl service restart web; {RELOADS}; rm /run/recovers")
    see(alpha, "aisctl status")
    assert shown(alpha, "MainPID") == pid
    see(alpha, "systemctl show --property=TimeoutStartUSec db", f"={OWN_TIMEOUT}s")


def test_unit_that_hangs_fails_at_its_own_timeout(servers):
    alpha = servers["alpha"]
    begin_start(alpha, "hangs")
    began = time.monotonic()
    history = "aisctl service history db"
    wait_until(lambda: "timed out" in alpha.run(history), TIMEOUT, lambda: alpha.run(history), 0.5)
    print(f"The start has timed out after {time.monotonic() - began:.1f} s\n{alpha.run(history)}")
    assert time.monotonic() - began < OWN_TIMEOUT + 3


def test_commands_end_an_extended_start(servers):
    alpha = servers["alpha"]
    begin_extended_start(alpha)
    alpha.run("aisctl service stop db; ! pgrep -x db")
    assert shown(alpha, "TimeoutStartUSec") == f"{OWN_TIMEOUT}s"
    alpha.run("rm /run/recovers; aisctl service start db")
    begin_extended_start(alpha)
    alpha.run("aisctl node standby alpha")
    assert_moves_to_beta(servers)
    assert not servers.fenced


def test_shutdown_ends_an_extended_start(servers):
    begin_extended_start(servers["alpha"])
    began = time.monotonic()
    servers.shut_down("alpha")
    assert time.monotonic() - began < 15
    assert_moves_to_beta(servers)
    assert not servers.fenced


@pytest.mark.parametrize("has_third_vote", [True])
def test_expired_lease_ends_an_extended_start(servers):
    alpha = servers["alpha"]
    begin_extended_start(alpha)
    alpha.run("systemctl kill --signal=STOP --kill-who=main corosync")
    assert_moves_to_beta(servers)
    see(alpha, "systemctl show --property=TimeoutStartUSec db", f"={OWN_TIMEOUT}s")


def test_restart_of_the_daemon_waits_beyond_its_own_stop_timeout(servers):
    """The start ends with a reload, which must not end the daemon's own extension."""
    alpha = servers["alpha"]
    pid = begin_extended_start(alpha)
    daemon = shown(alpha, "MainPID", "corosync")
    alpha.run("systemctl restart --no-block corosync")
    late = time.monotonic() + DAEMONS_STOP_TIMEOUT + 5
    wait_until(lambda: time.monotonic() > late, TIMEOUT, "the stop timeout passes", 1.0)
    alpha.run(RELOADS)
    assert shown(alpha, "MainPID", "corosync") == daemon
    alpha.run("rm /run/recovers")
    see(alpha, "systemctl is-active corosync; aisctl status")
    assert shown(alpha, "MainPID") == pid
    assert "timed out" not in alpha.run("journalctl -u corosync")
    alpha.run("! ls /run/systemd/system/corosync.service.d/zz-stopping.conf")
    assert not servers.fenced
