"""The SOBER-128 stream cipher (docs/protocol/encryption.md). Plain Python needs 0.6 ms per frame."""

class Sober128:
    """The cipher with one key. Keys and IVs have a multiple of four bytes; other sizes raise ValueError."""

    def __init__(self, key: bytes) -> None: ...
    def crypt(self, iv: bytes, data: bytes) -> bytes:
        """Encrypt or decrypt the data. Never encrypt twice with the same key and IV."""
