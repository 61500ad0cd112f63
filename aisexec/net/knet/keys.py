"""Manages the sending key and the receiving keys, including during a key rotation.

Nodes load a new key one after another, so for a while packets arrive with either key. A node sends with the
new key once all nodes have it: when its own announcement has come round the ring (`use`), or earlier if
another node already sends with it. After a second round (`retire`) no node uses the old key.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from typing import Final

from aisexec.net._libcrypto import LibcryptoError, library
from aisexec.net.knet._seal import CodecSeal, Seal
from aisexec.net.knet.settings import Crypto
from aisexec.net.knet.sizes import HASH_SIZES, Overhead

Random = Callable[[int], bytes]
"""A function that returns the given number of random bytes."""

RETIRED_FOR: Final = 5.0
"""Packets sealed with a retired key are still accepted for this many seconds."""


def make_seal(crypto: Crypto | None, random: Random) -> Seal:
    """Return the seal for the crypto settings. Raise LibcryptoError if they cannot be used.

    The first call for a library loads it, which takes a while.
    """
    if crypto is None:
        return Seal(None, None, b"", random)
    if not uses_pycryptodome(crypto):
        return Seal(crypto.cipher, crypto.hash, crypto.key, random)
    try:
        from aisexec.net.knet.pycryptodome_codec import PycryptodomeCodec  # imported late because it is slow
    except (ImportError, OSError) as error:
        raise LibcryptoError(f"cannot load pycryptodome: {error}") from None
    return CodecSeal(PycryptodomeCodec(crypto, random))


def uses_pycryptodome(crypto: Crypto) -> bool:
    """Return whether pycryptodome is configured or must replace a missing libcrypto.

    It does not replace a libcrypto that refuses an algorithm, because that would bypass the system's policy.
    """
    if crypto.model == "pycryptodome":
        return True
    try:
        library()
    except LibcryptoError:
        return True
    return False


class Keys:
    """This node's current, next and previous knet keys."""

    def __init__(self, crypto: Crypto | None, random: Random) -> None:
        self._random = random
        self.crypto = crypto
        """The crypto settings with which packets are sent."""
        self.sealing = make_seal(crypto, random)
        self.opening: tuple[Seal, ...] = (self.sealing,)
        """The seals that are tried, in order, on received packets."""
        self._next: tuple[Crypto | None, Seal] | None = None
        self._expected = False
        """True if the newest key came from expect() and has not been passed to load() yet."""
        self._was_clear = False
        """True if packets were unencrypted before the last key change."""
        self._retired_at: float | None = None
        self._old: Crypto | None = None
        """The crypto settings before the last key change, kept until their key is wiped."""

    @property
    def overhead(self) -> Overhead:
        """The bytes that sealing adds to a packet."""
        if self.crypto is None:
            return Overhead()
        return Overhead(HASH_SIZES[self.crypto.hash], self.crypto.cipher is not None)

    def _with_library_of(self, crypto: Crypto | None, seal: Seal) -> Seal:
        """Return `seal`, or its replacement if `crypto` has the same key but selects the other library.

        The packets stay the same, so the other nodes need not take part in this change.
        """
        if crypto is None or uses_pycryptodome(crypto) == isinstance(seal, CodecSeal):
            return seal
        new = make_seal(crypto, self._random)
        self.opening = tuple(new if each is seal else each for each in self.opening)
        return new

    def load(self, crypto: Crypto | None) -> bool:
        """Accept packets with newly configured crypto settings as well. Return False if they are not new.

        Raise LibcryptoError, and change nothing, if they cannot be used.
        """
        if self._next is None:
            if _same(crypto, self.crypto):
                self.sealing = self._with_library_of(crypto, self.sealing)
                self.crypto = _last_copy(self.crypto, crypto)
                return self._was_expected()
        elif _same(crypto, self._next[0]):
            seal = self._with_library_of(crypto, self._next[1])
            self._next = _last_copy(self._next[0], crypto), seal
            return self._was_expected()
        seal = make_seal(crypto, self._random)
        self._expected = False
        self._wipe_old()
        self._next = crypto, seal
        self._retired_at = None
        # A seal without encryption accepts any datagram, so it must be tried last.
        self.opening = (
            (self._next[1], self.sealing) if self.crypto is None else (self.sealing, self._next[1])
        )
        return True

    def expect(self, crypto: Crypto) -> None:
        """Accept packets with a key that may be in use elsewhere before load() configures it here.

        The caller keeps `crypto`. Its key is copied, and the copy is wiped when load() brings the same key.
        """
        if not any(_same(crypto, known) for known in (self.crypto, self._next and self._next[0])):
            self._expected = self.load(replace(crypto, key=bytearray(crypto.key)))

    def _was_expected(self) -> bool:
        """Return whether the key came from expect(), in which case load() must still report it as new."""
        was, self._expected = self._expected, False
        return was

    def is_new(self, place: int) -> bool:
        """Return whether `opening[place]` is a loaded key that this node does not send with yet."""
        return self._next is not None and self._next[0] is not None and self.opening[place] is self._next[1]

    def use(self) -> bool:
        """Start sending with the new key. Return False if there is none to switch to."""
        if self._next is None:
            return False
        old, self._old, self._was_clear = self.sealing, self.crypto, self.crypto is None
        (self.crypto, self.sealing), self._next = self._next, None
        self.opening = (old, self.sealing) if self.crypto is None else (self.sealing, old)
        return True

    def retire(self, now: float) -> None:
        """Retire the old key. Packets in flight that are sealed with it are accepted for RETIRED_FOR."""
        if self._was_clear:
            self.opening = (self.sealing,)
        else:
            self._retired_at = now

    def forget(self, now: float) -> None:
        """Drop and wipe a retired key whose grace period is over. Call this periodically."""
        if self._retired_at is not None and now >= self._retired_at + RETIRED_FOR:
            self.opening, self._retired_at = (self.sealing,), None
            self._wipe_old()

    def _wipe_old(self) -> None:
        """Wipe the previous key, with which an attacker could decrypt recorded traffic."""
        if self._old is not None:
            self._old.wipe()
            self._old = None


def _last_copy(old: Crypto | None, new: Crypto | None) -> Crypto | None:
    """Return `new` and wipe `old`, which holds another copy of the same key."""
    if old is not None and new is not None and old.key is not new.key:
        old.wipe()
    return new


def _same(one: Crypto | None, other: Crypto | None) -> bool:
    """Return whether both settings seal packets identically."""
    if one is None or other is None:
        return one is other
    return (one.cipher, one.hash, one.key) == (other.cipher, other.hash, other.key)
