"""Escapes keys and values for a terminal.  tests/twins/escape.py is the reference."""

def one_line(data: bytes) -> str:
    """Return UTF-8 as text, with escapes for invalid bytes and for characters that are not printable."""
