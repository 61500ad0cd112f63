"""Tests that corosync-keygen writes usable keys and behaves like corosync's command."""

from __future__ import annotations

import os
import shutil
import stat
import subprocess
import sys
from pathlib import Path

import pytest

from aisexec.config.keyfile import read_key
from aisexec.keygen import main

STOCK = shutil.which("corosync-keygen", path="/usr/sbin:/usr/bin")
OURS = [sys.executable, "-m", "aisexec.keygen"]


@pytest.fixture
def key(tmp_path: Path) -> Path:
    return tmp_path / "authkey"


def test_generated_key_is_usable(key: Path, capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["-k", str(key)]) == 0
    assert len(read_key(str(key))) == 256
    assert stat.S_IMODE(key.stat().st_mode) == 0o400
    assert capsys.readouterr().out.splitlines() == [
        "Corosync Cluster Engine Authentication key generator.",
        "Gathering 2048 bits for key from /dev/urandom.",
        f"Writing corosync key to {key}.",
    ]


def test_keys_differ(key: Path) -> None:
    main(["-k", str(key), "-s", "128"])
    first = key.read_bytes()
    key.chmod(0o600)  # Only root may overwrite a read-only key.
    main(["-k", str(key), "-s", "128"])
    assert len(first) == len(key.read_bytes()) == 128
    assert first != key.read_bytes()


def test_overwritten_key_becomes_private(key: Path) -> None:
    key.write_bytes(bytes(5000))
    key.chmod(0o644)
    assert main([f"--key-file={key}", "--size=4096", "-l"]) == 0
    assert stat.S_IMODE(key.stat().st_mode) == 0o400
    assert len(key.read_bytes()) == 4096


def test_custom_random_source(key: Path, tmp_path: Path) -> None:
    source = tmp_path / "random"
    source.write_bytes(bytes(range(200)) * 2)
    assert main(["-k", str(key), "-r", str(source)]) == 0
    assert key.read_bytes() == (bytes(range(200)) * 2)[:256]


@pytest.mark.parametrize("size", ["127", "4097", "0", "-5", "x", "128k", "", "9" * 60])
def test_invalid_sizes_are_rejected(key: Path, size: str, capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["-k", str(key), "-s", size]) == 1
    assert "Unsupported key size (supported <128,4096>)" in capsys.readouterr().err
    assert not key.exists()


def test_short_random_source_is_an_error(
    key: Path, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    """corosync's command would ask for key presses forever."""
    source = tmp_path / "random"
    source.write_bytes(bytes(100))
    assert main(["-k", str(key), "-r", str(source)]) == 1
    captured = capsys.readouterr()
    assert "generate entropy (1248 bits still needed)." in captured.out
    assert "it holds 100 bytes only" in captured.err
    assert not key.exists()


def test_full_disk_is_an_error(capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch) -> None:
    if not os.access("/dev/full", os.W_OK):
        pytest.skip("there is no /dev/full to write to")
    monkeypatch.setattr(os, "fchmod", lambda descriptor, mode: None)  # The device belongs to the machine.
    assert main(["-k", "/dev/full"]) == 4
    assert "/dev/full: No space left" in capsys.readouterr().err


SAME = [
    ["-k", "{dir}/authkey"],
    ["-k", "{dir}/authkey", "-s", "128"],
    ["-k", "{dir}/authkey", "-s", " 4096"],
    ["--key-file={dir}/authkey", "--size", "1000", "--less-secure"],
    ["-l", "-s200", "-k{dir}/authkey", "more", "words"],
    ["--key={dir}/authkey", "--si=300"],
    ["-k", "{dir}/authkey", "-r", "/dev/random"],
    ["-k", "{dir}/authkey", "-r", "{dir}/nowhere"],
    ["-k", "{dir}"],
    ["-k", "{dir}"],
    ["-k", "{dir}/authkey", "-s", "127"],
    ["-k", "{dir}/authkey", "-s", "128x"],
    ["-m", "/dev/random"],
    ["-k"],
    ["--none"],
]


@pytest.mark.tier("ci", after=1)
@pytest.mark.skipif(STOCK is None, reason="needs packages: corosync")
@pytest.mark.parametrize("arguments", SAME, ids=" ".join)
def test_behaviour_matches_corosync_keygen(arguments: list[str], tmp_path: Path) -> None:
    results = []
    assert STOCK is not None
    for name, command in (("stock", [STOCK]), ("ours", OURS)):
        directory = tmp_path / name
        directory.mkdir()
        filled = [argument.format(dir=directory) for argument in arguments]
        done = subprocess.run([*command, *filled], capture_output=True, text=True, timeout=30, check=False)
        key = directory / "authkey"
        made = (stat.S_IMODE(key.stat().st_mode), key.stat().st_size) if key.exists() else None
        errors = [line for line in done.stderr.splitlines() if line]
        if done.stdout.startswith("Error parsing"):
            errors = errors[:1]  # getopt's message, whose wording differs
            assert len(errors) == 1
            errors = []
        texts = [line.replace(str(directory), "DIR") for line in (*done.stdout.splitlines(), *errors)]
        results.append((done.returncode, made, texts))
    assert results[0] == results[1]


def test_missing_directory_is_created(tmp_path: Path) -> None:
    assert main(["-k", str(tmp_path / "etc/ais/authkey")]) == 0
    assert len((tmp_path / "etc/ais/authkey").read_bytes()) == 256
