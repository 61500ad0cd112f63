"""A mock fence agent, and two real nodes that use it as their fence device."""

from __future__ import annotations

from pathlib import Path

from tests.harness.cluster import Cluster
from tests.harness.config_file import Settings

AGENT = """#!/bin/sh
while IFS='=' read -r name value; do eval "$name=\\$value"; done
[ "$action" != metadata ] || exit 0
state=$dir/$device.$nodename
[ ! -e "$dir/broken" ] || { echo "Unable to connect/login to fencing device" >&2; exit 1; }
[ "$action" = status ] || echo "$device $nodename $action" >>"$dir/calls"
case $device:$action in
    board:*) echo "login with $password failed"; exit 1 ;;
    crash:monitor) ;;
    crash:*) exit 1 ;;
    disk:status) [ -e "$state" ] || exit 2 ;;
    disk:on) touch "$state" ;;
    disk:off) rm -f "$state" ;;
    *:status) [ ! -e "$state" ] || exit 2 ;;
    *:off) touch "$state" ;;
esac
"""


def pair_with_one_device(directory: Path) -> Cluster:
    agent = directory / "fence_mock"
    agent.write_text(AGENT)
    agent.chmod(0o755)
    extra = f"amf {{\nfence_device {{\nname: pdu\nagent: {agent} dir={directory} device=pdu\n}}\n}}\n"
    return Cluster("aa", directory, Settings(totem={"token": 3000}, quorum={"two_node": 1}, extra=extra))
