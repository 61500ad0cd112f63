"""Which output of `systemctl show` describes a unit that only groups others."""

from __future__ import annotations

import pytest

from aisexec.config.types.unit_groups import parse_parts

TRUE = "ExecStart={ path=/bin/true ; argv[]=/bin/true ; ignore_errors=no }\n"
IMPLIED = "Requires=system.slice sysinit.target\n"


@pytest.mark.parametrize(
    ("unit", "output", "parts"),
    [
        ("db", f"{TRUE}{IMPLIED}Wants=log.service\nConsistsOf=db@a.service\n", ["db@a.service"]),
        ("app.target", "Wants=b.service a.service\nConsistsOf=\n", ["a.service", "b.service"]),
        ("marker.service", TRUE + IMPLIED, []),
        ("nfs-server.service", "ExecStart={ path=/usr/sbin/rpc.nfsd ; }\nConsistsOf=gssd.service\n", []),
        ("cleaner.service", f"{TRUE}ExecStop={{ path=/bin/clean ; }}\nWants=a.service\n", []),
        ("missing.service", "", []),
    ],
)
def test_parts(unit: str, output: str, parts: list[str]) -> None:
    assert parse_parts(unit, output) == parts
