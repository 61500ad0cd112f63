"""Names are looked up again and again, and the event loop never waits for the name server."""

from __future__ import annotations

import socket
import threading
from collections.abc import Mapping

import gevent
import pytest

from aisexec.config.resolver import IPAddress, numeric_address
from aisexec.loop import lookups
from aisexec.loop.lookups import Lookups


def test_silent_name_server_blocks_nothing_and_gets_one_query(monkeypatch: pytest.MonkeyPatch) -> None:
    answers, queries = threading.Event(), []

    def ask(name: str, *_: object, **__: object) -> list[object]:
        queries.append(name)
        if len(queries) == 1:
            answers.wait(30)
            raise socket.gaierror
        return [(socket.AF_INET, None, None, "", ("192.0.2.2", 0))]

    checks: list[list[IPAddress] | None] = []

    def found(addresses: Mapping[str, list[IPAddress]]) -> None:
        checks.append(addresses.get("peer"))

    monkeypatch.setattr(socket, "getaddrinfo", ask)
    monkeypatch.setattr(lookups, "INTERVAL", 0.001)
    Lookups(lambda: [] if any(checks) else ["peer"], found).start()
    with gevent.Timeout(20):
        while len(checks) < 10 or not queries:
            gevent.sleep(0.001)
        assert (queries, any(checks)) == (["peer"], False)
        answers.set()
        while not any(checks):
            gevent.sleep(0.001)
    assert checks[-1] == [numeric_address("192.0.2.2")]
