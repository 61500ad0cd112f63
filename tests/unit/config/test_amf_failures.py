"""`migration_threshold` and `failure_timeout` in amf.conf."""

from __future__ import annotations

import pytest

from aisexec.config.types.cluster import is_service_block
from tests.harness.shared.unit.config_amf import cluster, wrong

WEB = "service web {{\nrun = /bin/true\n{}\n}}\n"


def test_options_change_the_digest_only_if_they_differ_from_the_defaults(tmp_path):
    both = "migration_threshold = {}\nfailure_timeout = {}"
    defaults, others = both.format(4, "10min"), both.format(0, 0)
    plain, same, off = (cluster(tmp_path, WEB.format(lines)) for lines in ("", defaults, others))
    assert plain.digest == same.digest != off.digest
    assert (off.groups[0].migration_threshold, off.groups[0].failure_timeout) == (0, 0)
    assert off.units == plain.units


@pytest.mark.parametrize(
    ("line", "expected"),
    [
        ("migration_threshold = -1", "a whole number"),
        ("migration_threshold = INFINITY", "write 0 if"),
        ("migration-threshold = 3", "write migration_threshold = 3"),
        ("failure-timeout = 60s", "write failure_timeout = 60s"),
        ("failure_timeout = soon", "write 500ms, 5s or 2min"),
        ("failure_timeout = 9000h", "longer than a year"),
    ],
)
def test_mistake_says_what_to_write(tmp_path, line, expected):
    (problem,) = wrong(tmp_path, WEB.format(line))
    assert expected in problem


def test_only_service_blocks_count_failures(tmp_path):
    openais = "group {\nname = old\nunit {\nname = a\ncomponent {\nname = b\n}\n}\n}\n"
    found = cluster(tmp_path, WEB.format("") + openais)
    pairs = ((found.groups[unit.group], unit) for unit in found.units)
    kinds = {(group.label, is_service_block(group, unit)) for group, unit in pairs}
    assert kinds == {("web", True), ("old", False)}
