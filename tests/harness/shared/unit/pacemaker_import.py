"""Translates a Pacemaker configuration, and checks that the daemon accepts the result."""

import re
import tempfile
from dataclasses import replace

from aisexec.config.amf.grammar import parse
from aisexec.config.effective import effective
from aisexec.config.fence_keys import fence_topology
from aisexec.config.load import load
from aisexec.config.machine import this_machine
from aisexec.config.problems import Problems
from aisexec_tools.importing.command import translate

NAMES = ("alpha", "beta", "gamma")
NODES = "node 1: alpha\nnode 2: beta\nnode 3: gamma\n"

UNFENCED = "property stonith-enabled=false\n"
VIP = "primitive vip IPaddr2 params ip=192.0.2.10 cidr_netmask=24\n"


def checked(result):
    """Check both files as `aisexec -t` does, and return the fence levels of each node."""
    amf, _, own = result.corosync.partition("nodelist {\n")
    levels = dict(re.findall(r"name: (\w+)\n *(fence_levels: .*)", own))
    nodes = "".join(
        f"node {{\nnodeid: {number}\nname: {name}\nring0_addr: 192.0.2.{number}\n{levels.get(name, '')}\n}}\n"
        for number, name in enumerate(NAMES, start=1)
    )
    base = "totem {\nversion: 2\ncluster_name: demo\n}\nquorum {\nprovider: corosync_votequorum\n}\n"
    files = {"corosync.conf": f"{base}nodelist {{\n{nodes}}}\n{amf}", "amf.conf": result.amf}
    loaded = load("/nowhere/corosync.conf", {}, files)
    effective(loaded, replace(this_machine(()), hostname="alpha", state_dir=tempfile.gettempdir()))
    assert not [str(one) for one in loaded.errors if "authkey" not in str(one)]
    topology, targets = fence_topology(loaded.values)
    return {target.name: topology.levels(target) for target in targets}


def blocks(result):
    """Return the lines of each block that the daemon reads, joined by semicolons."""
    root = parse(result.amf.encode(), "", Problems())
    return {one.name: "; ".join(f"{item.key} = {item.value}" for item in one.items) for one in root.blocks}


def crm(text, before=NODES + UNFENCED):
    result = translate(before + text, "FILE")
    checked(result)
    return result
