"""Tests that multi-buffer HMACs match those of the standard library."""

from __future__ import annotations

import hmac
import random
import shutil
import subprocess
from pathlib import Path

import pytest

from aisexec.net import _hmac_bursts
from aisexec.net._hmac_bursts import JOB_SIZES, OFFSETS, HmacBursts, MultiBufferError
from aisexec.net._libcrypto import Hmac
from aisexec.net.knet._seal import Seal

SIZES = (1, 55, 56, 63, 64, 65, 119, 128, 1400, 8900)
HEADER = Path("/usr/include/intel-ipsec-mb.h")


@pytest.fixture(name="library")
def fixture_library() -> str:
    try:
        return _hmac_bursts.library()
    except MultiBufferError as error:
        pytest.skip(f"{error}: needs Debian's libipsec-mb1 or libipsec-mb2")


def bursts(algorithm: str, key: bytes) -> HmacBursts:
    return HmacBursts(algorithm, key, Hmac(algorithm, key))


@pytest.mark.usefixtures("library")
@pytest.mark.parametrize("key_size", [1, 64, 128, 129, 1024])
@pytest.mark.parametrize("algorithm", ["sha1", "sha256", "sha384", "sha512"])
def test_digests_match_hmac_module(algorithm: str, key_size: int) -> None:
    rng = random.Random(f"{algorithm} {key_size}")
    key = rng.randbytes(key_size)
    together = bursts(algorithm, key)
    for count in (1, 2, 15, 16, 17, 64):
        texts = [rng.randbytes(rng.choice(SIZES)) for _ in range(count)]
        assert together.digest_all(texts) == [hmac.digest(key, text, algorithm) for text in texts]


@pytest.mark.usefixtures("library")
def test_unsupported_input_falls_back() -> None:
    assert bursts("sha256", b"key").digest_all([b"text", b""]) is None
    never = bursts("md5", b"key")
    never.measure_cost()
    assert never.cost == 0


@pytest.mark.usefixtures("library")
def test_cost_is_measured_once() -> None:
    tried = bursts("sha256", b"key")
    assert tried.cost == -1
    tried.measure_cost()
    assert tried.cost >= 0
    again = bursts("sha256", b"another")
    again.measure_cost()
    assert again.cost == tried.cost


def test_sealing_works_without_library(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(_hmac_bursts, "LIBRARY", "")
    monkeypatch.setattr(_hmac_bursts, "LOAD_ERROR", "cannot load it")
    with pytest.raises(MultiBufferError, match="cannot load it"):
        _hmac_bursts.library()
    with pytest.raises(MultiBufferError, match="cannot load it"):
        bursts("sha256", b"key").digest_all([b"text"])
    seal = Seal("aes256", "sha256", bytes(32), random.Random(1).randbytes)
    assert seal.open(seal.seal(b"packet")) == b"packet"


def test_struct_offsets_match_c_header(tmp_path: Path) -> None:
    if not HEADER.exists() or shutil.which("gcc") is None:
        pytest.skip("needs gcc and intel-ipsec-mb.h (Debian's libipsec-mb-dev)")
    members = [place.split(".", 1) for place in OFFSETS]
    lines = "".join(f'printf("%zu ", offsetof({kind}, {member}));' for kind, member in members)
    source = tmp_path / "places.c"
    source.write_text(
        "#include <intel-ipsec-mb.h>\n#include <stddef.h>\n#include <stdio.h>\n"
        f"int main(void) {{ {lines}"
        ' printf("%zu %d %d", sizeof(IMB_JOB), IMB_VERSION_NUM >> 16, IMB_VERSION_NUM >> 8 & 0xff); }\n'
    )
    subprocess.run(["gcc", "-o", tmp_path / "places", source], check=True)
    printed = subprocess.run([tmp_path / "places"], check=True, capture_output=True).stdout
    *places, size, major, minor = map(int, printed.split())
    assert places == list(OFFSETS.values())
    assert size == JOB_SIZES[major, minor]
