"""Identifies which software sent a datagram that is not in this node's format.

Rolling upgrades and half-applied configuration changes mix formats in one cluster, and the operator needs to
know what the other node runs. corosync 1.x and 2.x are recognised by their `struct message_header` and
`struct crypto_config_header`, kronosnet by its first byte.
"""

from __future__ import annotations

from typing import Final, NamedTuple

PLAIN_MAGIC: Final = b"\x70\xc0"
"""The first bytes of an unencrypted frame of corosync 3 or aisexec (0xC070, little-endian)."""

SEALED_MAGIC: Final = b"\x5e\xa1"
"""The first bytes of a frame that `aisexec.net.sealed_frame` has encrypted or authenticated."""

_SWAPPED_MAGIC: Final = PLAIN_MAGIC[::-1]
_COROSYNC_2: Final = {b"\xff\xff": "2.2", b"\xfe\xfe": "2.3 or a later 2.x"}
_ENDIAN_DETECTORS: Final = (b"\x22\xff", b"\xff\x22")
_OLD_TYPE_MAX: Final = 5
_KNET_VERSION: Final = 1


class Format(NamedTuple):
    """A datagram format: `kind` names its drop counter, and `text` describes the datagram for the log."""

    kind: str
    text: str


def name_format(frame: bytes) -> Format:
    """Identify a datagram's format by its first bytes. An unknown format gets a generic description."""
    magic = frame[:2]
    if magic == PLAIN_MAGIC:
        return Format("plain", "it is not encrypted (corosync 3, or aisexec without secauth)")
    if magic == SEALED_MAGIC:
        return Format("sealed", "it is encrypted or authenticated by aisexec (secauth or crypto_hash)")
    if magic == _SWAPPED_MAGIC:
        return Format("byte_order", "it was sent by a machine with another byte order, not supported")
    version = _COROSYNC_2.get(magic)
    if version is not None:
        number = int.from_bytes(magic, "little")
        return Format("version", f"it was sent by corosync {version} (magic {number:#06x}), not compatible")
    if frame[2:4] in _ENDIAN_DETECTORS and frame[0] <= _OLD_TYPE_MAX:
        return Format("version", "it was sent by corosync 1.x or openais, not compatible")
    if len(frame) > 1 and frame[0] == _KNET_VERSION and (frame[1] & 0x7F) <= _OLD_TYPE_MAX:
        return Format("knet", "it is a kronosnet packet (corosync 3 with transport knet, not encrypted)")
    number = int.from_bytes(magic, "little")
    return Format(
        "magic",
        f"magic {number:#06x} is not Totem's: it is encrypted by kronosnet or by corosync 1.x, or comes from"
        " another program that uses this port",
    )
