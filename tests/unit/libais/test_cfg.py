"""Tests how libais.cfg decodes responses."""

from __future__ import annotations

from ipaddress import IPv4Address, IPv6Address, ip_address

import pytest

from aisexec_ipc.layouts.cfg import AF_INET, AF_INET6, pack_node_addrs
from libais import cfg


@pytest.mark.parametrize(
    ("family", "texts"),
    [(AF_INET, ("192.0.2.1", "192.0.2.2")), (AF_INET6, ("2001:db8::1", "fe80::1:2")), (0, ())],
)
def test_node_addresses_are_decoded_and_empty_links_omitted(
    family: int, texts: tuple[str, ...], monkeypatch: pytest.MonkeyPatch
) -> None:
    packed = [ip_address(text).packed for text in texts]
    answer = pack_node_addrs(family, [packed[0], bytes(16), *packed[1:]] if packed else [bytes(range(16))])
    monkeypatch.setattr(cfg.Handle, "_request", lambda *_: answer)
    handle = cfg.Handle.__new__(cfg.Handle)
    assert handle.get_node_addrs_text(1) == texts
    assert handle.get_node_addrs(1) == tuple(map(ip_address, texts))
    assert all(isinstance(address, IPv4Address | IPv6Address) for address in handle.get_node_addrs(1))
