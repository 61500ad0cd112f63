"""Writes corosync.conf for a node of a test cluster."""

from __future__ import annotations

import ipaddress
import os
from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path

Section = Mapping[str, object]

KNET_TOKEN = 3000
"""A token timeout in milliseconds with which knet links survive a stall. A link is down after a quarter of
that timeout without an answer to a ping that is due, so 1000 is too short for knet."""

TOTEM = {"token": 1000, "token_coefficient": 0}
"""Totem settings with a token timeout of one second for any number of nodes."""


@dataclass
class Settings:
    """The settings that all nodes of a cluster share.

    transport: udpu, udp or knet.
    totem, quorum, system, logging: additional keys for these sections.
    device: the keys of the section quorum.device, which is left out if empty.
    votes: quorum_votes of the nodes that have more or less than one vote.
    links: the number of knet links between two nodes.
    outlet: each node's `fence` value, in which {name} stands for the node's name.
    extra: text to append to the file.
    checkout: the checkout whose aisexec and .venv run. None means this one.
    """

    transport: str = "udpu"
    totem: dict[str, object] = field(default_factory=lambda: {"token": 1000})
    quorum: dict[str, object] = field(default_factory=dict)
    device: dict[str, object] = field(default_factory=dict)
    votes: dict[int, int] = field(default_factory=dict)
    system: dict[str, object] = field(default_factory=dict)
    logging: dict[str, object] = field(default_factory=dict)
    extra: str = ""
    checkout: Path | None = None
    links: int = 1
    outlet: str = ""


def encryption(directory: Path, cipher: str = "aes256", digest: str = "sha256") -> dict[str, object]:
    """Create a key file in the directory and return the totem keys that enable encryption."""
    directory.mkdir(parents=True, exist_ok=True)
    keyfile = directory / "authkey"
    keyfile.write_bytes(os.urandom(256))
    keyfile.chmod(0o400)
    return {"crypto_cipher": cipher, "crypto_hash": digest, "keyfile": keyfile}


def section(name: str, keys: Section, inner: str = "") -> str:
    """Return one section as text. True and False become yes and no, and None is left out."""
    words = {True: "yes", False: "no"}
    plain = {
        key: words[value] if isinstance(value, bool) else value
        for key, value in keys.items()
        if value is not None
    }
    lines = [f"    {key}: {value}" for key, value in plain.items()]
    return "\n".join([f"{name} {{", *lines, *([inner] if inner else []), "}"]) + "\n"


def on_link(address: str, link: int) -> str:
    """Return the address that a node has on the given link of a `aisexec_tools.lab.Network`."""
    return str(ipaddress.ip_address(address) + 256 * link)


def corosync_conf(settings: Settings, nodes: Mapping[int, str], log: Path, state_dir: Path) -> str:
    """Return the text of corosync.conf. `nodes` maps node ids to addresses."""
    totem = {"version": 2, "cluster_name": "lab", "transport": settings.transport, **settings.totem}

    def votes(nodeid: int) -> Section:
        return {"quorum_votes": settings.votes[nodeid]} if nodeid in settings.votes else {}

    device = section("device", settings.device) if settings.device else ""
    members = "".join(
        section(
            "node",
            {
                "nodeid": nodeid,
                "name": f"node{nodeid}",
                **({"fence": settings.outlet.format(name=f"node{nodeid}")} if settings.outlet else {}),
                **{f"ring{link}_addr": on_link(address, link) for link in range(settings.links)},
                **votes(nodeid),
            },
        )
        for nodeid, address in nodes.items()
    )
    logging = {
        "to_stderr": True,
        "to_syslog": False,
        "to_logfile": True,
        "logfile": log,
        "timestamp": "hires",
        **settings.logging,
    }
    return (
        section("totem", totem)
        + section("nodelist", {}, members)
        + section("quorum", {"provider": "corosync_votequorum", **settings.quorum}, device)
        + section("system", {"state_dir": state_dir, **settings.system})
        + section("logging", logging)
        + settings.extra
    )
