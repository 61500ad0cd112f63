"""The status reports the ordinary changes to a standby that would prevent a takeover.

The nodes check themselves once a minute, so each change has a service of its own, and they are made together.
With -rP, the test prints what the status has said about each.
"""

import json
import os
import re
import subprocess
import time
from contextlib import ExitStack
from dataclasses import dataclass, replace

import pytest

from tests.drop_in import debian
from tests.drop_in.deb import package_for
from tests.drop_in.year import fence_devices
from tests.drop_in.year.cluster import other
from tests.drop_in.year.recipe import apply
from tests.drop_in.year.servers import PAIR, SPARE, TIMEOUT, Servers
from tests.harness.disk import made_disk
from tests.harness.reader import Page, init_cluster
from tests.harness.wait import wait_until

ROUND = 80.0
"""Seconds in which the status must follow a change: a minute, plus the time that the checks take."""

PROGRAM = "/usr/local/bin/NAME"
UNIT = "/lib/systemd/system/NAME.service"
HELPER = "/lib/systemd/system/NAME-helper.service"
AGENT = "/usr/lib/ocf/resource.d/site/NAME"
FENCE_AGENT = "/usr/sbin/fence_ipmilan"
PASSWORD_SCRIPT = "/etc/corosync/ipmi"


@dataclass(frozen=True)
class Service:
    """The lines of a service, and the script that sets it up on a node.

    Here and in a row, NAME stands for the row's name and NUMBER for its position.
    """

    lines: str
    setup: str
    node_check: str = ""


RUN = Service(f"run = {PROGRAM} infinity\nuser = NAME", f"cp /bin/sleep {PROGRAM}; useradd NAME")
MOUNT = Service("mount = /dev/NAME /srv/NAME ext4", "mkdir /srv/NAME")
ADDRESS = Service(
    "address = 10.99.NUMBER.10/24",
    """
ip link add NAME up type veth peer name peerNUMBER
ip link set peerNUMBER up
ip address add 10.99.NUMBER.1/24 dev NAME
""",
)
SYSTEMD = Service(
    "unit = NAME.service",
    f"""
cp /bin/sleep {PROGRAM}
cat >{UNIT} <<END
[Service]
ExecStart={PROGRAM} infinity
[Install]
WantedBy=multi-user.target
END
""",
)
WITH_SETTINGS = Service(
    SYSTEMD.lines,
    f"""{SYSTEMD.setup}
useradd NAME
mkdir /srv/NAME {UNIT}.d
touch /etc/default/NAME
printf '[Service]\nUser=NAME\nEnvironmentFile=/etc/default/NAME\nWorkingDirectory=/srv/NAME\n' >>{UNIT}
""",
)
WITH_HELPER = Service(
    SYSTEMD.lines,
    f"{SYSTEMD.setup}cp {UNIT} {HELPER}; printf '[Unit]\nRequires=NAME-helper.service\n' >>{UNIT}",
)
OCF = Service(
    "agent = ocf:site:NAME",
    f"""
cp /bin/true {PROGRAM}
install -D /dev/null {AGENT}
cat >{AGENT} <<'END'
#!/bin/sh
validate() {{ [ -x {PROGRAM} ] || {{ echo "ocf-exit-reason:cannot find {PROGRAM}" >&2; exit 5; }}; }}
case $1 in
meta-data) echo '<resource-agent><parameters/>
    <actions><action name="validate-all"/></actions></resource-agent>' ;;
validate-all) validate ;;
start) validate; touch /run/NAME ;;
stop) rm -f /run/NAME ;;
monitor) [ -e /run/NAME ] || exit 7 ;;
*) exit 3 ;;
esac
END
""",
)
NGINX = Service(
    "unit = NAME.service",
    f"""
echo 'pid /run/NAME.pid; events {{}} http {{ include NAME.site; }}' >/etc/nginx/NAME.conf
echo 'server {{ listen 127.0.0.1:80NUMBER; }}' >/etc/nginx/NAME.site
cat >{UNIT} <<END
[Service]
Type=forking
PIDFile=/run/NAME.pid
ExecStart=/usr/sbin/nginx -c /etc/nginx/NAME.conf
END
""",
)
TESTED_NGINX = Service(
    f"{NGINX.lines}\ntakeover_check = NAME",
    NGINX.setup,
    "node_check NAME {\nrun = /usr/sbin/nginx -t -c /etc/nginx/NAME.conf\nevery = 10s\n}\n",
)


@dataclass(frozen=True)
class Row:
    """A change to the standby of one service."""

    name: str
    service: Service
    change: str
    repair: str
    cause: str = ""
    """A pattern for the reason in the status. It is empty if only a start finds the change."""
    standby: str = "beta"

    def fill(self, text):
        return text.replace("NAME", self.name).replace("NUMBER", str(ROWS.index(self)))

    def definition(self):
        lines = f"nodes = {other(self.standby)} {self.standby}\n{self.service.lines}"
        return self.fill(f"{self.service.node_check}service NAME {{\n{lines}\n}}\n")


def removal(path):
    """Return the change that removes a file, and its repair."""
    return f"mv {path} {path}~", f"mv {path}~ {path}"


def reloading(*scripts):
    return [f"{script}; systemctl daemon-reload" for script in scripts]


def renumber(subnet):
    return f"ip -4 address flush dev NAME; ip address add {subnet}.NUMBER.1/24 dev NAME"


TYPO = Row(
    "typo",
    NGINX,
    "sed -i s/events/evnets/ /etc/nginx/NAME.conf",
    "sed -i s/evnets/events/ /etc/nginx/NAME.conf",
)
NO_INCLUDE = Row("no-include", NGINX, *removal("/etc/nginx/NAME.site"))
PORT_TAKEN = Row(
    "port-taken",
    NGINX,
    "systemd-run --unit=other-NAME --socket-property=ListenStream=127.0.0.1:80NUMBER /bin/sleep infinity",
    "systemctl stop other-NAME.socket",
)
# A node that cannot fence degrades all services of its peer. These two therefore run apart from the others.
NO_FENCE_AGENT = Row("no-fence-agent", RUN, *removal(FENCE_AGENT), "cannot be started", standby="alpha")
NO_PASSWORD = Row("no-password", RUN, *removal(PASSWORD_SCRIPT), PASSWORD_SCRIPT, standby="alpha")

PREVENT_TAKEOVER = (
    Row("no-program", RUN, *removal(PROGRAM), PROGRAM),
    Row("no-user", RUN, "userdel NAME", "useradd NAME", "no user NAME"),
    Row("no-agent", OCF, *removal(AGENT), AGENT),
    Row("no-device", MOUNT, *removal("/dev/NAME"), "/dev/NAME"),
    Row("no-unit", SYSTEMD, *removal(UNIT), "NAME.service"),
    Row("masked", SYSTEMD, "systemctl mask NAME", "systemctl unmask NAME", "NAME.service.*masked"),
    Row("no-unit-program", SYSTEMD, *removal(PROGRAM), PROGRAM),
    Row("no-agent-program", OCF, *removal(PROGRAM), PROGRAM),
    Row("no-mount-point", MOUNT, *removal("/srv/NAME"), "/srv/NAME"),
    TYPO,
    NO_INCLUDE,
    PORT_TAKEN,
    Row("link-down", ADDRESS, "ip link set NAME down", "ip link set NAME up", "NAME is down"),
    Row("other-subnet", ADDRESS, renumber("10.98"), renumber("10.99"), "10.99.NUMBER.10"),
    NO_FENCE_AGENT,
    NO_PASSWORD,
)
WITH_NGINX_TEST = {
    TYPO: replace(TYPO, name="typo-t", service=TESTED_NGINX, cause="NAME.conf test failed"),
    NO_INCLUDE: replace(NO_INCLUDE, name="no-include-t", service=TESTED_NGINX, cause="NAME.conf test failed"),
    PORT_TAKEN: replace(PORT_TAKEN, name="port-taken-t", service=TESTED_NGINX),
}
START_SECOND_COPY = (
    Row("enabled", SYSTEMD, "systemctl enable NAME", "systemctl disable NAME", "NAME.service is enabled"),
    Row(
        "in-fstab",
        MOUNT,
        "echo '/dev/NAME /srv/NAME ext4 defaults 0 2' >>/etc/fstab",
        "sed -i /NAME/d /etc/fstab",
        "/etc/fstab",
    ),
)
IN_UNIT_DEFINITION = (
    Row("unit-user", WITH_SETTINGS, "userdel NAME", "useradd NAME", "no user NAME"),
    Row("unit-file", WITH_SETTINGS, *removal("/etc/default/NAME"), "no file /etc/default/NAME"),
    Row("unit-directory", WITH_SETTINGS, *removal("/srv/NAME"), "no directory /srv/NAME"),
    Row("unit-required", WITH_HELPER, *reloading(*removal(HELPER)), "no unit NAME-helper.service"),
    Row("unit-mode", SYSTEMD, f"chmod -x {PROGRAM}", f"chmod +x {PROGRAM}", f"{PROGRAM}.* not executable"),
    Row(
        "unit-override",
        WITH_SETTINGS,
        *reloading(f"printf '[Service]\nExecStart=/bin/true\n' >{UNIT}.d/a.conf", f"rm {UNIT}.d/a.conf"),
        "NAME.service has a bad setting",
    ),
)
ROWS = (*PREVENT_TAKEOVER, *IN_UNIT_DEFINITION, *WITH_NGINX_TEST.values(), *START_SECOND_COPY)


class Pair:
    """Two fenced nodes with a service for each row."""

    def __init__(self, servers, disks):
        self.servers = servers
        self.services = {}
        """The services in the latest status, by name."""
        for name in PAIR:
            self._set_up(name, disks)
        fencing = Page("virtual-ip", servers).block("amf {")
        init_cluster({name: servers[name] for name in PAIR}, edit=lambda old: old + fencing)
        for name in PAIR:
            servers[name].run("systemctl daemon-reload; systemctl start corosync")
        servers["alpha"].run("aisctl status --wait", TIMEOUT)
        apply(servers["alpha"], "amf.conf", "".join(row.definition() for row in ROWS))
        self.wait_for(self.is_healthy, ROWS, TIMEOUT)

    def _set_up(self, name, disks):
        machine = self.servers[name]
        self.servers.install(name)
        machine.run("systemctl disable --now nginx")
        fence_devices.install(machine)
        needs_password = f"{PASSWORD_SCRIPT} || exit 1"
        machine.path(FENCE_AGENT).write_text(fence_devices.AGENT.replace("BEHAVIOUR", needs_password))
        for row, device in disks.items():
            number = os.stat(device).st_rdev
            machine.run(f"mknod /dev/{row.name} b {os.major(number)} {os.minor(number)}")
        machine.run("\n".join(row.fill(row.service.setup) for row in ROWS))

    def is_healthy(self, row):
        service = self.services[row.name]
        return service["state"] == "healthy" and service["active"] == [other(row.standby)]

    def is_reported(self, row):
        """Return true if the service runs in place, and the status names the node, cause and next step."""
        service = self.services[row.name]
        return (
            service["state"] == "degraded"
            and service["active"] == [other(row.standby)]
            and not service["in_transition"]
            and row.standby in service["reason"]
            and re.search(row.fill(row.cause), service["reason"]) is not None
            and service["next_step"] != ""
        )

    def wait_for(self, condition, rows, timeout=ROUND):
        """Wait until one status meets the condition for all of these rows."""

        def is_met():
            assert not self.servers.fenced
            output = self.servers["alpha"].call("aisctl status --json 2>/dev/null")[1]
            self.services = {service["name"]: service for service in json.loads(output)["services"]}
            return all(map(condition, rows))

        def explain():
            left = "\n".join(str(self.services[row.name]) for row in rows if not condition(row))
            return f"{condition.__name__}:\n{left}\n{self.servers['beta'].call('journalctl -n 60')[1]}"

        begun = time.monotonic()
        wait_until(is_met, timeout, explain, poll=3.0)
        print(f"{len(rows)} rows: {condition.__name__} after {time.monotonic() - begun:.0f} s")

    def change(self, rows):
        """Make the changes, and return the rows that the status then reports."""
        for row in rows:
            self.servers[row.standby].run(row.fill(row.change))
        self.wait_for(self.is_reported, [row for row in rows if row.cause])
        self.show(rows)
        return set(filter(self.is_reported, rows))

    def repair(self, rows):
        for row in rows:
            self.servers[row.standby].run(row.fill(row.repair))

    def show(self, rows):
        for row in rows:
            print("{name}: {state}. {reason} {next_step}".format_map(self.services[row.name]))

    def start_times(self):
        return {name: round(service["since"]) for name, service in self.services.items()}


@pytest.fixture
def pair(tmp_path):
    if reason := debian.missing():
        pytest.skip(reason)
    with ExitStack() as undo:
        # The nodes handle disks, so nothing that they can write to is on a file system of this machine.
        subprocess.run(["mount", "-t", "tmpfs", "none", tmp_path], check=True)
        undo.callback(subprocess.run, ["umount", "--lazy", tmp_path], check=True)
        disks = {}
        for row in (row for row in ROWS if row.service is MOUNT):
            (tmp_path / row.name).mkdir()
            disks[row] = undo.enter_context(made_disk(tmp_path / row.name))
        servers = Servers(tmp_path, package_for("12"), "nginx", undo)
        servers.cut_power(SPARE)
        yield Pair(servers, disks)


@pytest.mark.timeout(1800)  # This includes building the package.
def test_status_reports_a_drifted_standby_until_it_is_repaired(pair):
    alpha = pair.servers["alpha"]
    started = pair.start_times()

    # The missing fence agent would hide its missing password script, which gets a later round.
    together = [row for row in ROWS if row is not NO_PASSWORD]
    reported = pair.change(together)
    unnoticed = [row for row in together if not row.cause]
    assert all(map(pair.is_healthy, unnoticed))
    what_if = alpha.call("aisctl node what-if alpha")[1]
    without_target = {row.name for row in reported - {NO_FENCE_AGENT, *START_SECOND_COPY}}
    assert set(re.findall(r"^(\S+) +alpha +nobody", what_if, re.M)) == without_target
    pair.repair(reported)
    pair.wait_for(pair.is_healthy, ROWS)
    assert pair.start_times() == pytest.approx(started, abs=1), "a finding has restarted a service"

    # A move reveals the other changes, and the status remembers it.
    for row in unnoticed:
        status, output = alpha.call(f"aisctl service move {row.name} {row.standby}", TIMEOUT)
        assert status != 0, output
        assert "the move has failed" in output
    reported |= pair.change([NO_PASSWORD])
    pair.wait_for(pair.is_reported, unnoticed)
    pair.show(unnoticed)
    pair.repair([NO_PASSWORD, *unnoticed])
    for row in unnoticed:
        alpha.run(f"aisctl service clear {row.name}")
    pair.wait_for(pair.is_healthy, ROWS)
    alpha.run("aisctl status")

    assert len(PREVENT_TAKEOVER) == 16
    assert sum(row in reported for row in PREVENT_TAKEOVER) == 13
    assert sum(WITH_NGINX_TEST.get(row, row) in reported for row in PREVENT_TAKEOVER) == 15
    assert reported.issuperset(IN_UNIT_DEFINITION)
    assert reported.issuperset(START_SECOND_COPY)
