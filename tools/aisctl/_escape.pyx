# cython: language_level=3, boundscheck=False, wraparound=False, cdivision=True
"""Escapes keys and values for a terminal.  See _escape.pyi."""

from cpython.mem cimport PyMem_Free, PyMem_Malloc
from cpython.unicode cimport Py_UNICODE_ISPRINTABLE, PyUnicode_DecodeUTF8
from libc.stdint cimport uint8_t, uint32_t
from libc.string cimport memcpy

cdef enum:
    GROWTH_MAX = 4  # no escape has more characters for each byte that it stands for

cdef const char *DIGITS = b"0123456789abcdef"
cdef uint32_t[5] LOWEST = [0, 0, 0x80, 0x800, 0x10000]  # the first character that needs so many bytes


cdef int decode(const uint8_t *data, Py_ssize_t left, uint32_t *character) noexcept:
    """Return the size of the UTF-8 character that `data` begins with, or 0 if it is invalid."""
    cdef uint32_t found = data[0]
    cdef int size = 1, place
    if found >= 0x80:
        size = 2 if found < 0xE0 else 3 if found < 0xF0 else 4
        if not 0xC0 <= found < 0xF8 or size > left:
            return 0
        found &= 0x7F >> size
        for place in range(1, size):
            if data[place] & 0xC0 != 0x80:
                return 0
            found = found << 6 | data[place] & 0x3F
        if not LOWEST[size] <= found <= 0x10FFFF or 0xD800 <= found <= 0xDFFF:
            return 0
    character[0] = found
    return size


cdef char *escape(char *out, uint32_t number) noexcept:
    """Write a byte or a character as Python's `ascii` does, and return the end."""
    cdef int digits = 0, place
    out[0] = b"\\"
    if number == 9:
        out[1] = b"t"
    elif number == 10:
        out[1] = b"n"
    elif number == 13:
        out[1] = b"r"
    elif number <= 0xFF:
        out[1], digits = b"x", 2
    elif number <= 0xFFFF:
        out[1], digits = b"u", 4
    else:
        out[1], digits = b"U", 8
    for place in range(digits):
        out[1 + digits - place] = DIGITS[number >> 4 * place & 0xF]
    return out + 2 + digits


def one_line(bytes data not None):
    cdef const uint8_t *source = data
    cdef Py_ssize_t at = 0, length = len(data)
    cdef uint32_t character = 0
    cdef int size
    cdef char *text = <char *>PyMem_Malloc(GROWTH_MAX * length)
    cdef char *out = text
    if text == NULL:
        raise MemoryError
    try:
        while at < length:
            size = decode(source + at, length - at, &character)
            if size == 0:
                out = escape(out, source[at])
                size = 1
            elif 0x20 <= character < 0x7F or Py_UNICODE_ISPRINTABLE(character):
                memcpy(out, source + at, size)
                out += size
            else:
                out = escape(out, character)
            at += size
        return PyUnicode_DecodeUTF8(text, out - text, NULL)
    finally:
        PyMem_Free(text)
