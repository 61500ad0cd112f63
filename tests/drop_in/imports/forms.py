"""Common configurations of keepalived and Pacemaker, and what runs where after each event."""

from __future__ import annotations

from operator import methodcaller as do
from typing import NamedTuple

from tests.drop_in.imports.managers import ADDRESSES, DRAIN, HERE, ROLE, UnderKeepalived, UnderPacemaker


class Step(NamedTuple):
    action: do | None
    """The method to call on both managers. The first step has none."""
    expected: str
    """What the three nodes have afterwards, separated by `|`.

    The words are servers, addresses, the role that a notify script has noted, and `source` if the default
    route has `ip` as its source, or `no-route` if it is gone. A `*` marks a server that the step has
    restarted on the same node.
    """
    ours: str = ""
    """What they have under aisexec, if that differs."""
    reported: str = ""
    """The words with which the import's report names that difference."""


class Form(NamedTuple):
    manager: type[UnderKeepalived | UnderPacemaker]
    text: str
    steps: list[Step]
    script: str = ""
    """The text of `SCRIPT`."""
    enabled: tuple[str, ...] = ()
    """The servers that every machine starts at boot."""


SCRIPT = f"{HERE}/script"
DRAIN_FILE = f"track_file drain {{\n file {DRAIN}\n weight 0\n}}\n"
TRACK = "track_script { alive }"


def check(command: str) -> str:
    return f'vrrp_script alive {{\n script "{command}"\n interval 1\n timeout 5\n}}\n'


def instance(*lines: str, address: str = "ip", priority: str = "$FALLING") -> str:
    more = "\n".join(lines)
    return f"""\
vrrp_instance {address} {{
    state BACKUP
    interface eth0
    virtual_router_id {ADDRESSES[address].rpartition(".")[2]}
    priority {priority}
    advert_int 0.5
    version 3
    virtual_ipaddress {{
        {ADDRESSES[address]}/24
    }}
    track_file {{ drain }}
    {more}
}}
"""


def primitive(name: str, agent: str, parameters: str, interval: int = 10) -> str:
    operations = f"op monitor interval={interval}s timeout=20s op stop interval=0 timeout=5s"
    return f"primitive {name} ocf:heartbeat:{agent} params {parameters} {operations}\n"


def server(name: str) -> str:
    return primitive(name, "anything", f"binfile={HERE}/{name} cmdline_options=1000", interval=2)


def prefers(name: str, *nodeids: int) -> str:
    scores = zip(nodeids, (30, 20, 10), strict=True)
    return "".join(f"location {name}-{nodeid} {name} {score}: node{nodeid}\n" for nodeid, score in scores)


IP = primitive("ip", "IPaddr2", f"ip={ADDRESSES['ip']} cidr_netmask=24")
STICKY = "rsc_defaults resource-stickiness=100\n"

CHILDREN_KILLED = "what it leaves behind is killed after each run"
CURRENT_STANDBY = "fails over to its current standby"
NO_ROUTE = "the node loses its default route"
NODE_ORDER = "add 'nodes = ...' in order of priority"

FORMS = {
    "notify-starts-a-unit": Form(
        UnderKeepalived,
        DRAIN_FILE + instance(f"notify {SCRIPT}"),
        script=f"""\
case "$3" in
    MASTER) {HERE}/systemctl start web ;;
    BACKUP|FAULT) {HERE}/systemctl stop web ;;
esac""",
        steps=[
            Step(None, "ip web | |"),
            Step(do("pull_cable", 1), "| ip web |"),
            Step(do("plug_in", 1), "ip web | |"),
            Step(do("standby", 1), "| ip web |"),
            Step(do("kill", 2, "web"), "| ip |"),
        ],
    ),
    "check-restarts-the-server": Form(
        UnderKeepalived,
        DRAIN_FILE + check(SCRIPT) + instance(TRACK),
        script=f"""\
if ! pgrep -x web; then
    nohup {HERE}/web 1000 >/dev/null 2>&1 &
    sleep 0.5
    pgrep -x web || exit 1
fi""",
        enabled=("web",),
        steps=[
            Step(None, "ip web | web | web"),
            Step(do("pull_cable", 1), "web | ip web | web"),
            Step(do("plug_in", 1), "ip web | web | web"),
            Step(do("standby", 1), "web | ip web | web"),
            Step(do("kill", 2, "web"), "web | ip web* | web", "web | ip | web", CHILDREN_KILLED),
        ],
    ),
    "a-script-for-each-role": Form(
        UnderKeepalived,
        DRAIN_FILE
        + check("/usr/bin/pgrep -x db")
        + instance(TRACK, *(f'notify_{role} "{SCRIPT} {role}"' for role in ("master", "backup", "fault"))),
        script=f'echo "$1" >{ROLE}',
        enabled=("db",),
        steps=[
            Step(None, "ip db master | db backup | db backup"),
            Step(do("kill", 1, "db"), "fault | ip db master | db backup"),
            Step(do("start_server", 1, "db"), "ip db master | db backup | db backup"),
            Step(do("pull_cable", 1), "db fault | ip db master | db backup"),
            Step(do("plug_in", 1), "ip db master | db backup | db backup"),
            Step(do("kill", 3, "db"), "ip db master | db backup | fault"),
            Step(do("drain", 1), "db fault | ip db master | fault"),
        ],
    ),
    "two-active-proxies": Form(
        UnderKeepalived,
        DRAIN_FILE
        + check("/usr/bin/pgrep -x web")
        + instance(TRACK)
        + instance(TRACK, address="ip2", priority="$RISING"),
        enabled=("web",),
        steps=[
            Step(None, "ip web | web | ip2 web", "ip ip2 web | web | web", NODE_ORDER),
            Step(do("kill", 3, "web"), "ip web | ip2 web |", "ip ip2 web | web |", NODE_ORDER),
            Step(do("pull_cable", 1), "web | ip ip2 web |"),
            Step(do("plug_in", 1), "ip web | ip2 web |", "ip ip2 web | web |", NODE_ORDER),
            Step(do("standby", 1), "web | ip ip2 web |"),
        ],
    ),
    "source-address": Form(
        UnderPacemaker,
        IP
        + primitive("source", "IPsrcaddr", f"ipaddress={ADDRESSES['ip']} cidr_netmask=24")
        + server("web")
        + "group site ip source web\n"
        + prefers("site", 1, 2, 3),
        steps=[
            Step(None, "ip source web | |"),
            Step(do("kill", 1, "web"), "ip source web* | |"),
            Step(do("isolate", 1), "| ip source web |"),
            Step(do("plug_in", 1), "ip source web | |"),
            Step(do("move", "site", 2), "| ip source web |"),
            # The agent's stop fails under both, because it passes the route's `linkdown` flag back to ip(8).
            Step(do("pull_cable", 2), "ip source web | ip source |", "ip source web | no-route |", NO_ROUTE),
        ],
    ),
    "mandatory-order": Form(
        UnderPacemaker,
        server("db")
        + server("app")
        + "order db-first Mandatory: db app\n"
        + prefers("db", 1, 2, 3)
        + prefers("app", 3, 2, 1)
        + STICKY,
        steps=[
            Step(None, "db | | app"),
            Step(do("kill", 1, "db"), "db* | | app*"),
            Step(do("kill", 3, "app"), "db | | app*"),
            Step(do("pull_cable", 1), "| db | app*"),
            Step(do("plug_in", 1), "| db | app"),
            Step(do("move", "db", 1), "db | | app*"),
        ],
    ),
    "group-with-a-preferred-node": Form(
        UnderPacemaker,
        IP + server("db") + server("web") + "group site ip db web\n" + prefers("site", 1, 2, 3),
        steps=[
            Step(None, "ip db web | |"),
            Step(do("kill", 1, "web"), "ip db web* | |"),
            Step(do("kill", 1, "db"), "ip db* web* | |"),
            Step(do("pull_cable", 1), "| ip db web |"),
            Step(do("plug_in", 1), "ip db web | |"),
            Step(do("move", "site", 3), "| | ip db web"),
        ],
    ),
    "addresses-optionally-before-a-clone": Form(
        UnderPacemaker,
        IP
        + primitive("ip2", "IPaddr2", f"ip={ADDRESSES['ip2']} cidr_netmask=24")
        + server("web")
        + "clone proxies web\n"
        + "colocation beside inf: ip proxies\norder ip-first Optional: ip proxies\n"
        + "colocation beside2 inf: ip2 proxies\norder ip2-first Optional: ip2 proxies\n"
        + prefers("ip", 1, 2, 3)
        + prefers("ip2", 3, 2, 1),
        steps=[
            Step(None, "ip web | web | ip2 web"),
            Step(do("move", "ip", 2), "web | ip web | ip2 web"),
        ],
    ),
    "address-beside-a-clone": Form(
        UnderPacemaker,
        IP
        + server("web")
        + "clone proxies web\ncolocation beside inf: ip proxies\norder proxy-first Mandatory: proxies ip\n"
        + prefers("ip", 1, 2, 3)
        + STICKY,
        steps=[
            Step(None, "ip web | web | web"),
            Step(do("kill", 1, "web"), "ip web* | web | web"),
            Step(do("pull_cable", 1), "| ip web | web"),
            Step(do("plug_in", 1), "web | ip web | web"),
            Step(do("standby", 2), "ip web | | web", "web | | ip web", CURRENT_STANDBY),
        ],
    ),
}
