"""amf.conf names the cause if a user writes it like another format."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.harness.shared.unit.config_amf import built, wrong

SEMICOLON = "';' does not end a line in amf.conf"
BRACE = "'{' must be on the same line as the name of its block"


def test_milliseconds_are_explained_and_keep_their_meaning(tmp_path: Path) -> None:
    assert wrong(tmp_path, "service a {\nevery = 5000\nrun = x\ncheck = x\nrun = y\ncheck = y\n}") == [
        "2: warning: every: 5000 means 83 minutes, because a number without a unit is in seconds;"
        " write 5000ms, or 5000s if you mean that"
    ]
    assert built("check = x\nevery = 5000")[0] == built("check = x\nevery = 5000s")[0]


@pytest.mark.parametrize(
    "text",
    [
        *(
            f"service a {{\nrun = x\ncheck = x\non_active = x\n{line}\n}}"
            for line in (
                "every = 500", "check_timeout = 2000", "start = 90000", "stop = 5000", "hook_timeout = 10000",
                "failback = 30000", "failure_timeout = 60000",
            )
        ),
        "service a {\nagent = ocf:a:b\nstandby = 1\ntimeouts = promote=20000\n}",
        "node_check a {\nrun = x\ntimeout = 3000\n}",
        "node_check a {\nrun = x\nevery = 1000\n}",
        "alert a {\nrun = x\ntimeout = 5000\n}",
    ],
)  # fmt: skip
def test_every_kind_of_duration_warns_of_milliseconds(tmp_path: Path, text: str) -> None:
    found = wrong(tmp_path, text)
    assert sum("without a unit is in seconds" in line for line in found) == 1
    assert all(" warning: " in line for line in found)


@pytest.mark.parametrize(
    "line",
    [
        "every = 300", "every = 3600", "every = 5000s", "every = 5000ms", "start = 1500", "stop = 7200",
        "failback = 3000", "failure_timeout = 86400", "failure_timeout = 36000", "cleanup = x //server/share",
        "cleanup = x https://a/ /* b", 'cleanup = x "a // b;"', r"cleanup = x a\;", "cleanup = x # a; // b;",
    ],
)  # fmt: skip
def test_sensible_line_gets_no_warning(line: str) -> None:
    assert built(f"check = x\n{line}")[1].found == []


@pytest.mark.parametrize(
    ("line", "cause"),
    [
        ("cleanup = prog;", SEMICOLON),
        ('cleanup = prog -g "daemon off;"; # why', SEMICOLON),
        ("environment = A=b;", SEMICOLON),
        ("cleanup = prog // comment", "'//' does not start a comment"),
        ("cleanup = prog /* comment */", "'/*' does not start a comment"),
    ],
)
def test_end_of_a_line_from_another_format_loads_with_a_warning(line: str, cause: str) -> None:
    (problem,) = built(line)[1].found
    assert problem.warning
    assert problem.what.startswith(cause)


@pytest.mark.parametrize(
    ("text", "cause"),
    [
        ("service a {\nrun = x\n};", SEMICOLON),
        ("service a {\nrun = x\nstart = 5s;\n}", SEMICOLON),
        ("service a { //web\nrun = x\n}", "'//' does not start a comment"),
        ("; web\nservice a {\nrun = x\n}", "';' does not start a comment"),
    ],
)
def test_error_that_comes_from_another_format_names_its_cause(tmp_path: Path, text: str, cause: str) -> None:
    assert any(cause in line for line in wrong(tmp_path, text))


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("service a\n{\nrun = x\n}", f"2: {BRACE}; move it to the end of line 1"),
        ("service a # web\n\n{ run = x }", f"3: {BRACE}; move it to the end of line 1"),
        ("safAmfCluster = a\n{\n}", f"2: {BRACE}; move it to the end of line 1"),
        ("{\nrun = x\n}", f"1: {BRACE}; write it as in 'service NAME {{'"),
    ],
)
def test_brace_on_its_own_line_is_one_error(tmp_path: Path, text: str, expected: str) -> None:
    assert wrong(tmp_path, text) == [expected]
