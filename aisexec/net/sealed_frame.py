"""The format of a sealed (encrypted or authenticated) frame (docs/protocol/encryption.md).

    header | sealed frame | tag

The header is authenticated but not encrypted. It names the sender, the target and the session, from which the
receiver selects the key.
"""

from __future__ import annotations

from enum import IntEnum
from typing import Annotated, Final, NamedTuple

from aisexec.totem.foreign import SEALED_MAGIC
from aisexec_ipc.layout import U8, U16, U32, U64, Chars, Layout

MAGIC: Final = int.from_bytes(SEALED_MAGIC, "little")
VERSION: Final = 1
TAG_SIZE: Final = 16
SESSION_SIZE: Final = 16
CHALLENGE_SIZE: Final = 16
NONCE_SIZE: Final = 12
"""The nonce is this many final bytes of the header: the end of the session id, and the unique counter."""

TO_ALL: Final = 0
"""The target of a frame that is addressed to all nodes."""


class Purpose(IntEnum):
    """Whether a datagram carries a Totem frame or a handshake. Each purpose has its own keys."""

    FRAME = 1
    HANDSHAKE = 2


class Algorithm(IntEnum):
    """A frame's sealing algorithm: a cipher with a tag, or from 16 on only an HMAC (RFC 2104)."""

    AES128_GCM = 1
    AES192_GCM = 2
    AES256_GCM = 3
    CHACHA20_POLY1305 = 4
    SOBER128_HMAC_SHA1 = 5
    HMAC_MD5 = 16
    HMAC_SHA1 = 17
    HMAC_SHA256 = 18
    HMAC_SHA384 = 19
    HMAC_SHA512 = 20


class SealedHeader(NamedTuple):
    """The header of every sealed frame, which is authenticated as associated data."""

    magic: U16
    version: U8
    algorithm: U8
    purpose: U8
    sender: U32
    """The node that sent this datagram. A retransmitted message may originate from another node."""
    target: U32
    """The only node that may accept the frame, or TO_ALL."""
    session: Annotated[bytes, Chars(SESSION_SIZE)]
    """The random session id that the sender drew when it started."""
    counter: U64
    """The frame's number in its session, counted from 1 across all purposes and targets."""


HEADER = Layout(SealedHeader)
HEADER_SIZE: Final = HEADER.size
OVERHEAD: Final = HEADER_SIZE + TAG_SIZE

assert OVERHEAD == 53


class Handshake(NamedTuple):
    """The content of a HANDSHAKE frame. Unused fields are zero."""

    session: Annotated[bytes, Chars(SESSION_SIZE)]
    """The target's session to which this handshake is addressed."""
    challenge: Annotated[bytes, Chars(CHALLENGE_SIZE)]
    """A value that the target must echo to prove that its session is live."""
    answer: Annotated[bytes, Chars(CHALLENGE_SIZE)]
    """The echo of a challenge that the target sent."""


HANDSHAKE = Layout(Handshake)
NOTHING: Final = bytes(CHALLENGE_SIZE)


class KeyContext(NamedTuple):
    """The inputs to which a derived key is bound: HKDF's `info` (RFC 5869)."""

    version: U8
    algorithm: U8
    purpose: U8
    sender: U32
    session: Annotated[bytes, Chars(SESSION_SIZE)]
    epoch: U64
    """The frame counter divided by the number of frames that one key may seal."""


KEY_CONTEXT = Layout(KeyContext)
