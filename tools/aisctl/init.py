"""`aisctl init`, which writes corosync.conf and the key of a new cluster."""

from __future__ import annotations

import os
import textwrap
from collections.abc import Mapping, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Final

import click

from aisexec.config.effective import effective
from aisexec.config.load import load
from aisexec.config.machine import this_machine
from aisexec.config.model import Effective, System
from aisexec.config.paths import config_path, new_key_path
from aisexec.config.types.failover_time import Loss, failover_times
from aisexec.config.types.options import COROSYNC_CONF
from aisexec.host import config_files
from aisexec.keygen import DEFAULT_SIZE
from aisexec.net.interfaces import interface_addresses
from aisexec_tools.aisctl import output
from aisexec_tools.aisctl.changing import unlabelled
from aisexec_tools.aisctl.new_nodes import (
    MOUNT_FIRST,
    NAME,
    NewNode,
    copy_commands,
    default_key_path,
    is_host,
    parse_node,
    start_commands,
    state_commands,
)
from aisexec_tools.aisctl.output import CommandError

TWO_NODES: Final = """\
A node cannot tell whether its peer has crashed or only the network has failed. Services therefore move when a
node shuts down or a service fails, but they wait if a node is lost. Choose how to end that wait:
  Fencing         The survivor switches its peer off. Add a fence device to corosync.conf; see
                  corosync.conf(5). This is the choice for shared storage.
  A third vote    --quorum-device HOST, on which corosync-qnetd runs, or a third node.
  Just take over  --takeover. After a network failure BOTH nodes run the services, so never use it with data.
  By hand         Check that the peer is off, and run `aisctl node confirm-off NODE`. This needs no setup."""

TAKEOVER: Final = """\
A node takes over as soon as it loses its peer. If only the network has failed, BOTH nodes run the services
and hold the virtual IPs. That destroys data on shared storage; add fencing before a service stores any."""

WAIT_FOR_ALL: Final = "After both nodes were down, the first one to start waits for the other."

TIMING: Final = {"early_token": 700, "lease": 6500, "token": 2500, "token_coefficient": 0}
"""The totem keys for three or more nodes. `token` is the longest with which a ring forms within the lease."""

TIMING_COMMENT: Final = (
    "    # The cluster continues without a silent node soon after early_token. The node keeps its",
    "    # services and locks until its lease ends. For Pacemaker, remove these four keys.",
)

LEASE_WITH_DEVICE: Final = 7500
"""corosync-qnetd waits 6 s for a lost node before it votes, and the other nodes' leases must outlast that."""


def timing(nodes: int, *, has_device: bool) -> dict[str, int]:
    """Return the totem keys that set the timeouts. Two nodes gain nothing from an early ring."""
    if nodes < 3:
        return {}
    return TIMING | {"lease": LEASE_WITH_DEVICE} if has_device else TIMING


def timing_note(keys: Mapping[str, int]) -> str:
    """Return what these keys mean, in lines of text."""
    silence = failover_times(Loss(0.0, 0.0, early_token=keys["early_token"] / 1000)).ring_formed
    lease = keys["lease"] / 1000
    text = (
        f"The cluster continues without a node that is silent for {silence:g} s. That node keeps its services"
        f" and locks if it is back within its lease of {lease:g} s. Pacemaker would fence it at once: for"
        f" Pacemaker, remove these keys from section totem: {', '.join(keys)}."
    )
    return textwrap.fill(text, 100)


def configuration(name: str, nodes: Sequence[NewNode], *, takeover: bool, device: str | None) -> str:
    """Return the text of corosync.conf."""
    lines = [
        "# The same file is on every node. To change it, edit a copy and run `aisctl config apply`.",
        "# corosync.conf(5) describes all keys.",
        "",
        "totem {",
        "    version: 2",
        f"    cluster_name: {name}",
        "    transport: knet",
        "    # All traffic is encrypted and authenticated with the key in the file authkey.",
        "    crypto_cipher: aes256",
        "    crypto_hash: sha256",
    ]
    if keys := timing(len(nodes), has_device=device is not None):
        lines += [*TIMING_COMMENT, *(f"    {key}: {value}" for key, value in keys.items())]
    lines += ["}", "", "nodelist {"]
    for nodeid, node in enumerate(nodes, start=1):
        links = [f"        ring{link}_addr: {address}" for link, address in enumerate(node.addresses)]
        lines += ["    node {", f"        nodeid: {nodeid}", f"        name: {node.name}", *links, "    }"]
    lines += ["}", "", "quorum {", "    provider: corosync_votequorum"]
    if device is not None:
        net = ["        net {", f"            host: {device}", "            algorithm: ffsplit", "        }"]
        timeout = [
            "        # With the default of 10000, a node's services may restart when its peer loses power.",
            "        timeout: 5000",
        ]
        lines += ["    device {", "        model: net", "        votes: 1", *timeout, *net, "    }"]
    elif len(nodes) == 2:
        lines.append("    two_node: 1")
    lines += ["}", ""]
    if takeover:
        danger = (
            "    # With two nodes, a network failure makes both run the services. Never use shared storage."
        )
        lines += ["amf {", danger, "    two_node_takeover: yes", "}", ""]
    return "\n".join([*lines, "logging {", "    to_stderr: no", "    to_syslog: yes", "}", ""])


@click.command()
@click.argument("words", metavar="NAME=ADDRESS...", nargs=-1, required=True)
@click.option("--name", default="cluster", show_default=True, help="The name of the cluster.")
@click.option(
    "--quorum-device", "device", metavar="HOST", help="Get a third vote from corosync-qnetd on HOST."
)
@click.option(
    "--takeover", is_flag=True, help="Two nodes: take over without fencing, at the risk of split brain."
)
@click.option("--force", is_flag=True, help="Replace an existing corosync.conf. A copy is kept.")
@click.option("--new-key", is_flag=True, help="Replace an existing key instead of using it. A copy is kept.")
@output.json_option
def init(
    words: tuple[str, ...], name: str, device: str | None, takeover: bool, force: bool, new_key: bool
) -> int:
    """Write an encrypted corosync.conf and a key for a new cluster. Run this on one of its nodes.

    Give each node's host name and address. A second address after a comma adds a redundant link. The command
    starts nothing, and prints the remaining steps:

    \b
        aisctl init alpha=192.0.2.1 beta=192.0.2.2
        scp -p /etc/corosync/corosync.conf /etc/corosync/authkey root@192.0.2.2:/etc/corosync/
        systemctl enable --now corosync       # on both nodes
        editor amf.conf                       # see `aisctl config apply --help`
        aisctl config apply amf.conf

    Two nodes fail over from a lost node only with fencing, --quorum-device or --takeover.
    """
    nodes = [parse_node(word) for word in words]
    _check_options(name, nodes, device, takeover=takeover)
    path, key_path = config_path(), default_key_path(new_key_path)
    text = configuration(name, nodes, takeover=takeover, device=device)
    key = os.urandom(DEFAULT_SIZE) if new_key or not os.path.lexists(key_path) else None
    is_repeated = key is None and os.path.isfile(path) and Path(path).read_bytes() == text.encode()
    if os.path.lexists(path) and not (force or is_repeated):
        advice = (
            "Use `aisctl node add` or `aisctl config apply` to change a cluster, or --force to start over."
        )
        raise CommandError(f"{path} exists, and nothing was written\n{advice}")
    config = _validate(path, text, key)
    for target in (path, key_path):
        os.makedirs(os.path.dirname(target) or ".", exist_ok=True)
    state_dir = config.system.state_dir
    creation = state_commands(state_dir, path) if state_dir == System().state_dir else []
    if not creation:  # otherwise the directory might hide a disk that is not mounted
        os.makedirs(state_dir, 0o750, exist_ok=True)
    if key is not None:
        if os.path.exists(key_path):  # the new file inherits the mode, which must be private from the start
            os.chmod(key_path, 0o400)
        config_files.install(key_path, key, None)
        os.chmod(key_path, 0o400)
    if not is_repeated:
        config_files.install(path, text.encode(), None)

    others = [node for nodeid, node in enumerate(nodes, start=1) if nodeid != config.network.nodeid]
    copies = [command for node in others for command in copy_commands([path, key_path], node)]
    steps = [("Copy both files to the other nodes:", copies)] if copies else []
    if device is not None:
        certificates = (
            f"corosync-qdevice-net-certutil -Q -n {name} {device} {' '.join(n.name for n in nodes)}"
        )
        steps.append(
            (f"Install corosync-qnetd on {device} and corosync-qdevice on the nodes:", [certificates])
        )
    if creation:
        steps.append((f"{MOUNT_FIRST} Run this on each node:", creation))
    ports = "port 5405" if (links := len(nodes[0].addresses)) == 1 else f"ports 5405 to {5404 + links}"
    start = start_commands(has_device=device is not None)
    steps.append((f"Open UDP {ports} between the nodes, and run this on each:", start))
    steps.append(("Describe your services in a file, and apply it:", ["aisctl config apply amf.conf"]))
    keys = timing(len(nodes), has_device=device is not None)
    notes = [timing_note(keys)] if keys else []
    if len(nodes) == 2 and device is None:
        notes = [TAKEOVER if takeover else TWO_NODES, WAIT_FOR_ALL]
    written = f"and a new key, {key_path}" if key is not None else f"and kept the existing key, {key_path}"
    numbered = [f"{n}. {what}\n     " + "\n     ".join(how) for n, (what, how) in enumerate(steps, start=1)]
    document = {
        "cluster": name,
        "changed": not is_repeated,
        "nodes": [node._asdict() for node in nodes],
        "configuration": path,
        "key": key_path,
        "is_new_key": key is not None,
        "next_steps": [command for _, commands in steps for command in commands],
        "notes": notes,
    }
    summary = f"{path} already has this content." if is_repeated else f"Wrote {path} {written}."
    output.result(document, "\n\n".join([summary, *notes, "\n".join(numbered)]))
    return output.OK


def _check_options(name: str, nodes: Sequence[NewNode], device: str | None, *, takeover: bool) -> None:
    if not NAME.fullmatch(name):
        raise click.UsageError("the cluster's name may contain only letters, digits, '_', '.' and '-'")
    if len({node.name for node in nodes}) < len(nodes):
        raise click.UsageError("two nodes have the same name")
    if len({len(node.addresses) for node in nodes}) > 1:
        raise click.UsageError("all nodes need the same number of addresses, one for each link")
    if takeover and (len(nodes) != 2 or device is not None):
        raise click.UsageError("--takeover is only for two nodes without a quorum device")
    if device is not None and (len(nodes) % 2 or not is_host(device)):
        raise click.UsageError("--quorum-device needs a host name or address, and an even number of nodes")


def _validate(path: str, text: str, key: bytes | None) -> Effective:
    """Check the new file as the daemon will, as if the new key and the state directory existed."""
    machine = replace(this_machine(interface_addresses()), directory_problem=lambda directory: "")
    if key is not None:
        machine = replace(machine, read_key=lambda key_path: key, key_exposure=lambda key_path: None)
    loaded = load(path, replaced={COROSYNC_CONF: text})
    config = effective(loaded, machine)
    if config is None:
        wrong = [error.what if error.where.file == path else str(error) for error in loaded.errors]
        advice = "Run the command on one of the nodes, with addresses that all of them can reach."
        raise CommandError("\n".join(["nothing was written", *wrong, advice]))
    for warning in loaded.warnings:
        output.warn(unlabelled(warning.finding()))
    return config
