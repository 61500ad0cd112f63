"""Convert the effective configuration into the options that the services use."""

from __future__ import annotations

import os
import zlib
from dataclasses import replace
from ipaddress import ip_address

from aisexec.config.model import Effective
from aisexec.config.types.options import ExecutiveOptions, KeyFile
from aisexec.net.knet.settings import KnetSettings


def executive_options(config: Effective, tracked_votes: int = 0) -> ExecutiveOptions:
    """Return the ExecutiveOptions for a configuration. `tracked_votes` is the stored expected votes value."""
    return ExecutiveOptions(
        votequorum=config.quorum.provider == "corosync_votequorum",
        quorum=replace(config.quorum, tracked_votes=tracked_votes),
        config_version=config.config_version,
        uids=config.uids,
        gids=config.gids,
        rights=config.rights,
        addresses=config.network.members,
        unlisted=may_have_others(config),
        learned={} if config.nodes else {config.network.nodeid: config.network.local_address},
        links=link_addresses(config.network.knet),
        crypto=None if config.network.knet is None else config.network.knet.crypto,
        key_file=_key_file(config.network.knet),
        authenticated=is_authenticated(config),
        encrypted=is_encrypted(config),
        names={node.nodeid: node.name for node in config.nodes if node.name},
        amf=config.amf,
    )


def _key_file(knet: KnetSettings | None) -> KeyFile | None:
    if knet is None or knet.crypto is None or not os.path.isabs(knet.crypto.source):
        return None
    return KeyFile(knet.crypto.source, zlib.crc32(knet.crypto.key))


def is_authenticated(config: Effective) -> bool:
    """Return True if the transport rejects packets from senders that lack the key."""
    knet = config.network.knet
    return config.network.security is not None if knet is None else knet.crypto is not None


def is_encrypted(config: Effective) -> bool:
    """Return True if the transport also hides the content of packets from those who lack the key."""
    knet, security = config.network.knet, config.network.security
    if knet is not None:
        return knet.crypto is not None and knet.crypto.cipher is not None
    return security is not None and not security.algorithm.startswith(("sha", "md5"))


def may_have_others(config: Effective) -> bool:
    """Return True if unlisted nodes may join: there is no nodelist, and the node is not single or on
    loopback.
    """
    alone = config.quorum.provider == "corosync_votequorum" and config.quorum.expected_votes == 1
    return not (config.network.members or alone or ip_address(config.network.local_address).is_loopback)


def link_addresses(knet: KnetSettings | None) -> dict[int, dict[int, str]]:
    """Return the knet addresses as {node id: {link number: address}}."""
    found: dict[int, dict[int, str]] = {}
    for link in knet.links if knet is not None else ():
        for nodeid, address in link.addresses.items():
            if address:
                found.setdefault(nodeid, {})[link.number] = address
    return found
