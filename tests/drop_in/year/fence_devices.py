"""Stand-ins for the management boards and the switched outlets in the manual's examples.

They use no network. Each finds the machine from the manual's address or plug, and calls the outlets' agent.
"""

from __future__ import annotations

from tests.drop_in.debian import DebianMachine
from tests.drop_in.year.servers import OUTLETS, Servers
from tests.failover import outlets

OPTIONS = "".join(
    f'<parameter name="{name}"><content type="string"/></parameter>'
    for name in ("ip", "username", "password_script", "lanplus")
)

NO_BOARD = "192.0.2.199"
"""An address at which the agents find no device."""

AGENT = f"""\
#!/bin/sh
# A board serves one machine, so its agent requires no plug.
case $0 in *ipmilan) edit='/name="plug"/s/required="1"/required="0"/' ;; *) edit= ;; esac
describe() {{ exec sed -e "$edit" -e 's|<parameters>|&{OPTIONS}|' {OUTLETS}/metadata; }}
[ "$*" != "-o metadata" ] || describe
while read -r line; do
    case $line in
    action=metadata) describe ;;
    action=*) action=${{line#*=}} ;;
    ip=192.0.2.101 | plug=1) name=alpha ;;
    ip=192.0.2.102 | plug=2) name=beta ;;
    ip=192.0.2.103 | plug=3) name=gamma ;;
    ip={NO_BOARD}) exit 1 ;;
    esac
done
BEHAVIOUR
printf 'action=%s\\nplug=%s\\n' "$action" "$name" | /usr/sbin/{outlets.NAME}
"""

BEHAVIOURS = {
    # A dead board refuses nothing. It is silent until the agent gives up.
    "fence_ipmilan": f'[ ! -e "{OUTLETS}/$name.silent" ] || {{ sleep 20; exit 1; }}',
    "fence_apc": "",
}


def install(machine: DebianMachine) -> None:
    for program, behaviour in BEHAVIOURS.items():
        agent = machine.path(f"/usr/sbin/{program}")
        agent.write_text(AGENT.replace("BEHAVIOUR", behaviour))
        agent.chmod(0o755)
    machine.run("for script in ipmi pdu; do install -D -m 700 /dev/null /etc/corosync/$script; done")


def silence_board(servers: Servers, name: str) -> None:
    (servers.outlets.directory / f"{name}.silent").touch()


def repair_board(servers: Servers, name: str) -> None:
    (servers.outlets.directory / f"{name}.silent").unlink(missing_ok=True)
