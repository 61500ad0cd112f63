"""Node names are resolved in parallel."""

from __future__ import annotations

import socket
import threading

import pytest

from aisexec.config import resolver
from aisexec.config.resolver import Resolver, numeric_address


def test_lookups_run_concurrently(monkeypatch: pytest.MonkeyPatch) -> None:
    """Each fake lookup returns only after all have started."""
    names = [f"node{number}" for number in range(resolver.THREADS_MAX)]
    together = threading.Barrier(len(names))

    def ask(name: str, *_: object, **__: object) -> list[object]:
        together.wait(timeout=30)
        return [(socket.AF_INET, None, None, "", (f"192.0.2.{name[4:]}", 0))]

    monkeypatch.setattr(socket, "getaddrinfo", ask)
    resolve = Resolver()
    resolve.ahead([*names, "192.0.2.200"])
    assert [resolve(name) for name in names] == [[numeric_address(f"192.0.2.{n}")] for n in range(len(names))]


def test_lookup_that_times_out_gives_no_address(monkeypatch: pytest.MonkeyPatch) -> None:
    silent = threading.Event()
    monkeypatch.setattr(resolver, "TOTAL_TIMEOUT", 0.1)
    monkeypatch.setattr(socket, "getaddrinfo", lambda *_, **__: silent.wait(30) and [])
    resolve = Resolver()
    resolve.ahead(["one", "two"])
    assert (resolve("one"), resolve("two")) == ([], [])
    silent.set()
