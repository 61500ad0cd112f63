# cython: language_level=3
"""The counters that every frame changes, as C fields (see _counts.pyi)."""

# `__slots__` stops the dataclasses that derive from these classes from creating slots of their own for the fields.


cdef class SentCounts:
    __slots__ = ("tx_data_packets", "tx_data_bytes")


cdef class TimeCounts:
    __slots__ = ("least", "most", "total", "packets")


cdef class CryptCounts:
    __slots__ = ("tx_crypt_packets", "tx_crypt_byte_overhead", "rx_crypt_packets", "tx_crypt", "rx_crypt")
