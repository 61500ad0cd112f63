"""Builds the log message for a rejected datagram: what it is, who sent it, and what to do."""

from __future__ import annotations

from aisexec.net.crypto import Verdict
from aisexec.net.crypto_models import ALGORITHMS
from aisexec.net.sealed_frame import HEADER, MAGIC, VERSION
from aisexec.net.settings import NetworkSettings, Security
from aisexec.totem.foreign import name_format
from aisexec.totem.limits import LEARNED_NODES_MAX

_NAMES: dict[int, str] = {algorithm: name for name, algorithm in ALGORITHMS.items()}


def refusal(
    verdict: Verdict,
    datagram: bytes,
    sender: str,
    settings: NetworkSettings,
    security: Security,
    session: bytes,
) -> str | None:
    """Return the log message, or None for verdicts seen in healthy clusters too. `session` is this node's."""
    if verdict in (Verdict.HANDSHAKE, Verdict.UNPROVEN):
        return None
    if verdict is Verdict.UNREAD:
        return (
            f"Received too many encrypted frames from unverified senders, the last one from {sender}: this"
            " is a flood of forged frames, or many nodes have a different key. Ignoring."
        )
    if verdict is Verdict.FOREIGN:
        return _foreign(datagram, sender)
    if verdict is Verdict.INVALID:
        # corosync.conf(5) and corosync-keygen(8) quote the first sentence.
        return (
            f"Received message has invalid digest... ignoring. It came from {sender}, whose key differs from"
            f" the key of this node ({security.key_source}): copy the same key file to all nodes of the"
            " cluster and restart them."
        )
    head = HEADER.unpack(datagram)
    if verdict is Verdict.ALGORITHM:
        other = _NAMES.get(head.algorithm, f"number {head.algorithm}")
        return (
            f"Incoming packet from {sender} has different crypto type ({other}), this node uses"
            f" {security.algorithm}: configure the same crypto_cipher and crypto_hash on all nodes. Ignoring."
        )
    if verdict is Verdict.UNKNOWN_NODE and not settings.members:
        return (
            f"Received a frame from {sender} that claims to be from node {head.sender}: the id is invalid, or"
            f" {LEARNED_NODES_MAX} other nodes have been authenticated since the daemon started. Ignoring."
        )
    if verdict is Verdict.UNKNOWN_NODE:
        return (
            f"Received a frame from {sender} that claims to be from node {head.sender}, which is not in the"
            " nodelist of this node: give all nodes the same nodelist. Ignoring."
        )
    if verdict is Verdict.REFLECTED:
        return _reflected(sender, settings.nodeid, own=head.session == session)
    if verdict is Verdict.ALTERED:
        return (
            f"Received message has invalid digest... ignoring. It came from {sender} as node {head.sender},"
            " which has the right key: the frame was corrupted in transit or forged."
        )
    if verdict is Verdict.OUTDATED:
        return (
            f"Received a frame from {sender} that node {head.sender} sent before its last restart: two"
            " daemons run with the same nodeid, as on a cloned machine, or frames are being replayed."
            " Ignoring."
        )
    what = {
        Verdict.MISDIRECTED: f"a frame meant for node {head.target}",
        Verdict.REPLAYED: f"a frame of node {head.sender} that was received before or is too old",
    }[verdict]
    return f"Received {what} from {sender}: frames are being duplicated or replayed. Ignoring."


def _foreign(datagram: bytes, sender: str) -> str:
    if len(datagram) > 2 and int.from_bytes(datagram[:2], "little") == MAGIC:
        what = "it is too short"
        if datagram[2] != VERSION:
            what = f"its format has version {datagram[2]}, this node uses {VERSION}"
        return f"Received an encrypted frame from {sender} that cannot be used: {what}. Ignoring."
    return (
        f"Received a frame from {sender} that cannot be used: {name_format(datagram).text}, while this node"
        " encrypts or authenticates (totem.secauth, crypto_cipher, crypto_hash): configure all nodes alike."
        " Ignoring."
    )


def _reflected(sender: str, nodeid: int, *, own: bool) -> str:
    why = (
        "this node's own frames are being reflected back to it"
        if own
        else "another node has the same nodeid, or this node's old frames are being replayed; give each node"
        " a unique nodeid"
    )
    return f"Received a frame with the nodeid of this node ({nodeid}) from {sender}: {why}. Ignoring."
