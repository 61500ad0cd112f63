"""Link-local virtual IPs and the `address_probe` option in amf.conf."""

from __future__ import annotations

from pathlib import Path

import pytest

from aisexec.config.types.canonical import key_of
from tests.harness.shared.unit.config_amf import cluster, wrong

WEB = "service web {{\naddress = 192.0.2.9/24\nrun = /bin/true\n{}\n}}\n"
ROUTERS = "service a {{\naddress = {}\n}}\nservice b {{\naddress = {}\n}}\n"


def test_link_local_address_is_unique_for_each_device(tmp_path: Path) -> None:
    units = cluster(tmp_path, ROUTERS.format("fe80::1/64 eth0", "fe80::1/64 eth1")).units
    found = {(one.address, one.device) for unit in units for one in unit.components}
    assert found == {("fe80::1/64", "eth0"), ("fe80::1%eth1/64", "eth1")}


@pytest.mark.parametrize(
    "lines",
    [
        ("fe80::1/64 eth0", "fe80::1/64 eth0"),
        ("fe80::1/64", "fe80::1/64 eth0"),
        ("fe80::1/64 eth0", "fe80::1/64"),
        ("fd00::1/64 eth0", "fd00::1/64 eth1"),
    ],
)
def test_address_that_may_meet_itself_is_refused(tmp_path: Path, lines: tuple[str, str]) -> None:
    (problem,) = wrong(tmp_path, ROUTERS.format(*lines))
    assert "is already used" in problem


def test_probe_option_changes_the_digest_only_if_it_is_off_and_restarts_nothing(tmp_path: Path) -> None:
    plain, on, off = (
        cluster(tmp_path, WEB.format(line)) for line in ("", "address_probe = yes", "address_probe = no")
    )
    assert plain.digest == on.digest != off.digest
    assert [one.probes for one in off.units[0].components] == [False, True]
    assert key_of(off.units[0].components[0]) == key_of(plain.units[0].components[0])


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        (WEB.format("address_probe = never"), "write yes or no"),
        (WEB.format("probe = no"), "write address_probe = no"),
        (WEB.format("arp_probe = no"), "write address_probe = no"),
        ("service a {\nrun = /bin/true\naddress_probe = no\n}\n", "'address_probe' without an 'address'"),
    ],
)
def test_mistakes_name_the_probe_option(tmp_path: Path, text: str, expected: str) -> None:
    (problem,) = wrong(tmp_path, text)
    assert expected in problem
