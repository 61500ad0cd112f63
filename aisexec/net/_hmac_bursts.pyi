"""Computes many HMACs in parallel with Intel's ipsec-mb, if installed (Debian's libipsec-mb1 or -mb2).

A CPU with SHA instructions hashes two texts in the time of one, and AVX2 hashes eight in little more. OpenSSL
hashes one at a time. The library takes 2 MB, so it is loaded for the first burst only.
"""

from typing import Final

from aisexec.net._libcrypto import Hmac

JOB_SIZES: Final[dict[tuple[int, int], int]]
"""The size of IMB_JOB in bytes, for each library version whose layout is known."""

OFFSETS: Final[dict[str, int]]
"""The offsets of the fields of IMB_MGR and IMB_JOB that this module uses."""

class MultiBufferError(Exception):
    """The ipsec-mb library is missing, has an unknown version, or does not support this CPU."""

def library() -> str:
    """Load ipsec-mb on first use and return its name and version. Raise MultiBufferError if that fails."""

class HmacBursts:
    """Computes the same HMAC as `single`, for many texts in one call."""

    cost: Final[float]
    """The time of a burst, as a multiple of the time to hash its longest text alone.

    It is 0 if a burst is never faster, and -1 until it has been measured.
    """

    def __init__(self, algorithm: str, key: bytes, single: Hmac) -> None: ...
    def measure_cost(self) -> None:
        """Measure `cost` on this machine."""

    def digest_all(self, texts: list[bytes]) -> list[bytes] | None:
        """Return the digests of up to 64 texts, ignoring `cost`, or None if the library rejects them."""
