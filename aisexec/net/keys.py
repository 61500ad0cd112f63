"""Derives the keys for sealed frames from the content of the key file."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from aisexec.net.crypto_models import KEY_SIZES, Cipher, CipherMaker
from aisexec.net.hkdf import expand, extract
from aisexec.net.limits import KEY_FRAMES_BITS
from aisexec.net.sealed_frame import KEY_CONTEXT, NONCE_SIZE, VERSION, KeyContext, Purpose

_SALT: Final = b"aisexec sealed frames"


class Keys:
    """Derives a separate key for each sender, session, purpose and epoch.

    The cluster name is not an input. If it differed by mistake, an error about keys would mislead the
    operator.
    """

    def __init__(self, secret: bytes, maker: CipherMaker) -> None:
        self.algorithm = maker.algorithm
        self._make = maker.make
        self._root = extract(_SALT, secret)

    def cipher(self, purpose: int, sender: int, session: bytes, epoch: int) -> Cipher:
        """Derive a cipher. `epoch` is the frame counter without its low KEY_FRAMES_BITS bits."""
        context = KeyContext(VERSION, self.algorithm, purpose, sender, session, epoch)
        return self._make(expand(self._root, KEY_CONTEXT.pack(context), KEY_SIZES[self.algorithm]))


class SessionKeys:
    """The ciphers of one session of one sender, derived on demand and cached."""

    __slots__ = ("_ciphers", "_keys", "_sender", "session")

    def __init__(self, keys: Keys, sender: int, session: bytes) -> None:
        self._keys = keys
        self._sender = sender
        self.session = session
        self._ciphers: dict[tuple[int, int], Cipher] = {}

    def seal(self, purpose: Purpose, counter: int, header: bytes, data: bytes) -> bytes:
        """Return the header, followed by the sealed data and the tag."""
        return header + self.cipher(purpose, counter).seal(header[-NONCE_SIZE:], data, header)

    def cipher(self, purpose: int, counter: int) -> Cipher:
        """Return the cipher for this purpose and counter, deriving and caching it if necessary."""
        epoch = counter >> KEY_FRAMES_BITS
        cipher = self._ciphers.get((purpose, epoch))
        if cipher is None:
            cipher = self._keys.cipher(purpose, self._sender, self.session, epoch)
            self._keep(purpose, epoch, cipher)
        return cipher

    def ciphers(self, purpose: int) -> Iterator[tuple[int, Cipher]]:
        """Yield (first counter, cipher) for each cached cipher of this purpose."""
        for (its_purpose, epoch), cipher in self._ciphers.items():
            if its_purpose == purpose:
                yield epoch << KEY_FRAMES_BITS, cipher

    def has_key(self, purpose: int, counter: int) -> bool:
        """Return whether the key for this counter is cached, so that `open` need not derive it."""
        return (purpose, counter >> KEY_FRAMES_BITS) in self._ciphers

    def open(self, purpose: int, counter: int, header: bytes, sealed: bytes) -> bytes | None:
        """Return the original data, or None if it is not authentic. Only authentic frames cache a key."""
        epoch = counter >> KEY_FRAMES_BITS
        cipher = self._ciphers.get((purpose, epoch))
        if cipher is not None:
            return cipher.open(header[-NONCE_SIZE:], sealed, header)
        cipher = self._keys.cipher(purpose, self._sender, self.session, epoch)
        data = cipher.open(header[-NONCE_SIZE:], sealed, header)
        if data is not None:
            self._keep(purpose, epoch, cipher)
        return data

    def _keep(self, purpose: int, epoch: int, cipher: Cipher) -> None:
        # Keep the previous epoch's key, because its frames may still be in flight.
        for key in [key for key in self._ciphers if key[1] < epoch - 1]:
            del self._ciphers[key]
        self._ciphers[purpose, epoch] = cipher
