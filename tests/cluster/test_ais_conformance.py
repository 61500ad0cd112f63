"""Check that every function of the AIS headers returns the errors listed in tests/c/*_errors.txt.

docs/reference/errors.md is generated from the same files.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from pathlib import Path

import pytest

from docs.generate import errors
from tests.conftest import need
from tests.harness.cluster import Cluster
from tests.harness.config_file import Settings
from tests.harness.node import ROOT, Node
from tests.harness.programs import SOURCES, compiled
from tests.harness.rings import Rings

PROGRAMS = sorted(errors.HEADERS)


@pytest.fixture
def node(program: str, rings: Rings, tmp_path: Path) -> Iterator[Node]:
    """Yield a single-node cluster, with the program's amf.conf if it has one."""
    need("a")
    configuration = SOURCES / f"{program}.conf"
    if not configuration.exists():
        yield rings.get("a", "udpu")[1]
        return
    with Cluster("aa", tmp_path, Settings(quorum={"provider": None})) as cluster:
        (cluster[1].directory / "amf.conf").write_text(configuration.read_text())
        cluster[1].start()
        yield cluster[1]


@pytest.mark.tier("all", after=1)
@pytest.mark.parametrize("program", PROGRAMS)
def test_errors_are_as_documented(program: str, node: Node) -> None:
    printed = node.run([compiled(program), str(node.pid)], timeout=60).splitlines()
    assert printed == errors.expected_output(program)


@pytest.mark.tier("ci")
def test_requests_are_answered_after_the_daemon_resumes(rings: Rings) -> None:
    """lck_errors pauses the daemon during some calls. The requests that follow must still be answered."""
    need("a")
    node = rings.get("a", "udpu")[1]
    for _ in range(10):
        node.run([compiled("lck_errors"), str(node.pid)], timeout=10)


@pytest.mark.parametrize("program", PROGRAMS)
def test_every_function_of_the_header_is_documented(program: str) -> None:
    header = (ROOT / "libais" / "include" / errors.HEADERS[program]).read_text()
    calls = set(re.findall(r"^(?:SaAisErrorT|evs_error_t|cs_error_t) (\w+?)(?:_o?\d)?\(", header, re.M))
    assert len(calls) > 5
    assert calls == calls & {case.function for case in errors.cases_of(program)}


def test_page_of_errors_is_current() -> None:
    text = errors.PAGE.read_text()
    assert errors.updated(text) == text, "run python -m docs.generate.errors"
