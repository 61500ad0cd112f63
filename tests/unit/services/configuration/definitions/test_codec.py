"""The encodings of definitions, messages and the state file, with valid and malformed input."""

from __future__ import annotations

import json
import zlib
from dataclasses import replace
from hashlib import blake2b
from typing import Any

import pytest

from aisexec.config.types.cluster import NOTHING
from aisexec.config.types.options import ExecutiveOptions
from aisexec.services.configuration.definitions import codec
from aisexec.services.configuration.definitions.document import document_of, unpack_document
from aisexec.services.configuration.definitions.limits import DEFINITIONS_BYTES_MAX
from aisexec.services.configuration.definitions.messages import NO_FILE, Announce, Part, Version, Vote
from aisexec_tools.sim.services.amf.cluster import configure
from tests.harness.failover import described

DB = described("service db {\n run = /usr/bin/db\n}\n", 1)
EVERY_KIND = configure(ExecutiveOptions(), (1, 2)).amf

STORED = bytes.fromhex(
    "41495358444546530100000007000000000000001a88e9236bdaf1bacb70664583860b80cf8cfa86b4caa10bb096deb2efef14d9"
    "789c7d53db6ea33010fd9779b6122e5d761b290fab7ec23ea228327812bc35c632366d14e5df776cd350ba512584f0dc7cce99c3"
    "15843ce3e860973f5555fe5c3d973fcbaa2caaaac87f550cce76f066845d7d05de3a39211532e0e2af1f1d854f5c8dc8a01d7a33"
    "68d4ee686916b7215597acca36d98181d414d32d8660382bdea0821d880618f4fcfdf831394bc7502d9a4b3c6bde5302467efa73"
    "de8b86d1c76f63f6b155fbbe411bcb2c0aaf055d425d50680811c3a50d57e62c2fb284e43e9938782d57700b56ce552193b0debe"
    "a05f8910a589b7af087d422cbf416ce66beb50f932cabdb1c3d9f29e3d6c9c93c0ea437a0e2b3601a71ec48cf1c4a51a260ce4b5"
    "57ea0e892bd371489552cc6d917fe0f163932dd4afcb4a67de429056f40d34803b87bd0999820e6fdce2dd09cde0bac5161db6af"
    "1f205a855c878b083f089c648b691aea29053be4ca75b1694c91a4bd93dc516d0d5b3fda6d23f59634a1ecabd4c462d186f6e0f0"
    "b8800b9bc1296c265bfbac7afa62b41058f6f642d457ebf0fb281d7be842c3fd180cb189366c83f09728cce22d673da9e1d0f652"
    "272a84dec93eeeab24d3b1e595af5ff32fe42e26164747fe6fbcfb6617ef7d8b3938e091213e39f476b8fd03ac1d52e1"
)
"""A state file of format 1, with the definitions DB at generation 7."""


def unpack_text(text: bytes) -> object:
    """Decode text that comes with a correct fingerprint, as from a faulty peer."""
    return unpack_document(zlib.compress(text), blake2b(text, digest_size=32).digest()).cluster


def test_decoded_definitions_have_the_same_digest_input() -> None:
    cluster = replace(EVERY_KIND, startup=7)
    document = document_of(cluster)
    assert repr(unpack_document(document.data, document.fingerprint).cluster) == repr(cluster)


def test_definitions_without_services_have_no_fingerprint() -> None:
    assert document_of(NOTHING).fingerprint == NO_FILE


def test_stored_file_of_format_1_opens_and_has_the_fingerprint_of_its_amf_conf() -> None:
    generation, document = codec.unpack_stored(STORED)
    assert (generation, document.cluster) == (7, DB)
    assert document.fingerprint == document_of(DB).fingerprint


def test_stored_file_of_a_later_format_is_refused() -> None:
    with pytest.raises(ValueError, match="format 2"):
        codec.unpack_stored(STORED[:8] + b"\2" + STORED[9:])


def test_truncated_stored_file_is_refused() -> None:
    for size in range(len(STORED) - 6):  # the last bytes are only zlib's trailer
        with pytest.raises(ValueError, match="damaged"):
            codec.unpack_stored(STORED[:size])


@pytest.mark.parametrize(
    "text",
    [b"", b"\xff", b"null", b"[]", b"{}", b"[" * 100_000, b'{"__class__":1}', b'{"startup":NaN}',
     b'{"startup":1' + b"0" * 400 + b"}", b'{"nodes":[{}]}', b" " * (DEFINITIONS_BYTES_MAX + 1)],
    ids=lambda text: repr(text[:16]),
)  # fmt: skip
def test_malformed_text_is_refused(text: bytes) -> None:
    with pytest.raises(ValueError):  # noqa: PT011
        unpack_text(text)


@pytest.mark.parametrize(
    ("path", "value"),
    [
        (("digest",), -1),
        (("groups", 0, "units"), [1]),
        (("groups", 0, "needs"), [5]),
        (("groups", 0, "redundancy"), "3n"),
        (("groups", 0, "repairs"), [1]),
        (("units", 0, "nodeid"), 9),
        (("units", 0, "number"), False),
        (("units", 0, "components", 0, "instantiate"), "/bin/sh"),
        (("instances", 0, "group"), 1),
    ],
)
def test_wrong_type_or_dangling_reference_is_refused(path: tuple[Any, ...], value: object) -> None:
    whole = part = json.loads(zlib.decompress(document_of(DB).data))
    for key in path[:-1]:
        part = part[key]
    part[path[-1]] = value
    with pytest.raises(ValueError):  # noqa: PT011
        unpack_text(json.dumps(whole).encode())


@pytest.mark.parametrize(
    ("message", "decode", "body"),
    [
        (Announce(1, Version(2, b"a" * 32), b"b" * 32, True), codec.decode_announce,
         f"0100000000000000 0200000000000000 {'61' * 32} {'62' * 32} 01"),
        (Part(1, b"xy"), codec.decode_part, "0100000000000000 7879"),
        (Vote(1, 2, b"a" * 32, True), codec.decode_vote, f"0100000000000000 0200000000000000 {'61' * 32} 01"),
    ],
)  # fmt: skip
def test_messages_keep_their_encoding(message: Any, decode: Any, body: str) -> None:
    data = codec.encode(message)
    assert data[16:] == bytes.fromhex(body)
    assert decode(data) == message
