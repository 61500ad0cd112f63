# cython: language_level=3, boundscheck=False, wraparound=False
"""Counts the store's keys in a journal without decoding them. See _key_count.pyi."""

from libc.stdint cimport int64_t, uint32_t, uint64_t
from libc.string cimport memcmp, memcpy

cdef struct Entry:  # kv_codec.pack_entry
    uint32_t key_size, value_size
    int64_t created, modified, version, lease


def count_keys(entries, bytes prefix not None):
    cdef bytes key
    cdef uint64_t size = 0
    cdef Entry entry
    others, leases = {}, set()
    for key, value in entries.items():
        if key.startswith(prefix) and <size_t>len(value) >= sizeof(Entry):
            memcpy(&entry, <const char *>value, sizeof(Entry))
            if (<uint64_t>len(value) == <uint64_t>sizeof(Entry) + entry.key_size + entry.value_size
                    and entry.key_size == len(key) - len(prefix)
                    and not memcmp(<const char *>value + sizeof(Entry), <const char *>key + len(prefix), entry.key_size)):
                size += entry.value_size
                if entry.lease:
                    leases.add(entry.lease)
                continue
        others[key] = value
    return others, size, leases
