"""What tests/unit/net/knet/test_sealing.py shares with other tests."""

from __future__ import annotations

KEY = bytes(range(256))
PING = bytes.fromhex("018100010000003501000000000000f5993d2a00000000000001")
SEALED = bytes.fromhex(
    "000102030405060708090a0b0c0d0e0fbc07d933481a7d33727624cf36764d410385786913f8749e0aa02265f477cf2f"
    "bdec1398f689969ddfdd72dbf8b4c5f9c0591bdc2c50f861d45c30d03daf65eb"
)
