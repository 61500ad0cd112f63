"""The schema: types, defaults, unknown names, repeated and open sections, and the generated references."""

from __future__ import annotations

from pathlib import Path

import pytest

from aisexec.config.document import reference, replace_reference
from aisexec.config.grammar import parse
from aisexec.config.manual import OLDER, replace_keys
from aisexec.config.schema import Values, keys, validate

ROOT = Path(__file__).resolve().parents[3]


def check(text: str) -> tuple[Values, list[str]]:
    root, syntax = parse(text.encode(), "f")
    assert not syntax.found
    values, problems = validate(root)
    return values, [str(problem) for problem in problems.found]


def test_values_are_converted_and_record_their_line() -> None:
    values, found = check("totem {\nversion: 2\ntoken: +0500\n}\nlogging {\nlogfile_priority: WARNING\n}\n")
    assert not found
    totem = values.one("totem")
    assert totem.value("token") == 500
    assert str(totem.where_of("token")) == "f:3"
    assert totem.value("join") == 50
    assert not totem.given("join")
    assert values.one("logging").value("logfile_priority") == 4
    assert values.one("quorum").value("last_man_standing_window") == 10000


@pytest.mark.tier("ci", after=1)
@pytest.mark.parametrize(
    ("key", "text", "reason"),
    [
        ("token", "1_000", "is not a whole number"),
        ("token", "0x10", "is not a whole number"),
        ("token", "1000ms", "is not a whole number"),
        ("token", "\u0661", "is not a whole number"),
        ("token", "", "is not a whole number"),
        ("token", "-1", "is out of range; write a number from 0 to 4294967295"),
        ("token", "4294967296", "is out of range"),
        ("token", "9" * 60, "is not a whole number"),
        ("version", "1", "is out of range; write 2"),
        ("transport", "tcp", "is not a valid value; write knet, udp, udpu, iba or rdma"),
        ("secauth", "yes", "is not a valid value; write on or off"),
        ("config_version", "18446744073709551616", "is out of range"),
    ],
)
def test_wrong_value_names_line_value_and_remedy(key: str, text: str, reason: str) -> None:
    version = "" if key == "version" else "version: 2\n"
    values, found = check(f"totem {{\n{version}{key}: {text}\n}}\n")
    line = 2 if key == "version" else 3
    assert len(found) == 1
    assert found[0].startswith(f"f:{line}: totem.{key}: {text!r} {reason}")
    default = {info.key: info.default for info in keys() if info.section == "totem"}[key]
    assert values.one("totem").value(key) == default
    assert key in values.one("totem").wrong


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("totem {\nversion: 2\ntokken: 1\n}",
         "f:3: warning: unknown key 'tokken' in section totem has no effect; did you mean 'token'?"),
        ("totem {\nversion: 2\nlogfile: x\n}",
         "f:3: warning: unknown key 'logfile' in section totem has no effect; it belongs in section logging"),
        ("totem {\nversion: 2\nzzz: x\n}",
         "f:3: warning: unknown key 'zzz' in section totem has no effect; remove it"),
        ("totem {\nversion: 2\ninterface: x\n}",
         "f:3: unknown key 'interface' in section totem; write it as a section"),
        ("totem {\nversion: 2\n}\nquorum {\ntwo_node: yes\n}",
         "f:5: quorum.two_node: 'yes' is not a whole number; write 1"),
        ("totem {\nversion: 2\ntoken {\n}\n}",
         "f:3: totem.token is a key, not a section; write 'token: value'"),
        ("totem {\nversion: 2\nzzz {\n}\n}",
         "f:3: warning: unknown section 'totem.zzz'; aisexec only stores it in cmap, for other programs"),
        ("zzz: 5\ntotem {\nversion: 2\n}",
         "f:1: warning: unknown key 'zzz' has no effect; remove it"),
        ("totem {\nversion: 2\n}\nnodelst {\n}", "f:4: unknown section 'nodelst'; did you mean 'nodelist'?"),
        ("totem {\nversion: 2\n}\nother {\na: 1\nb {\n}\n}",
         "f:4: warning: unknown section 'other'; aisexec only stores it in cmap, for other programs"),
        ("totem {\n}", "f:1: totem.version is missing; write 'version: 2'"),
        ("token: 5\ntotem {\nversion: 2\n}", "f:1: unknown key 'token'; it belongs in section totem"),
        ("totem {\nversion: 2\n}\nlogging {\nlogger_subsys {\n}\n}",
         "f:5: logging.logger_subsys.subsys is missing; write 'subsys: ...'"),
        ("totem {\nversion: 2\ntoken: 1\ntoken: 2\n}",
         "f:4: warning: totem.token is set more than once; the value at f:3 is not used"),
        ("totem {\nversion: 2\n}\nevent {\ndelivery: x\n}",
         "f:4: warning: section event has no effect; the OpenAIS event settings are not supported;"
         " use section evt"),
    ],
)  # fmt: skip
def test_unknown_misplaced_and_missing_names_are_reported(text: str, expected: str) -> None:
    assert check(text)[1] == [expected]


def test_repeatable_sections_stay_separate_and_others_are_merged() -> None:
    values, found = check(
        "totem {\nversion: 2\n}\nlogging {\ndebug: on\nlogger_subsys {\nsubsys: A\n}\n}\n"
        "logging {\nto_syslog: no\nlogger_subsys {\nsubsys: B\n}\n}\n"
        "nodelist {\nnode {\nnodeid: 1\n}\nnode {\nnodeid: 2\n}\n}\n"
    )
    assert not found
    logging = values.one("logging")
    assert (logging.value("debug"), logging.value("to_syslog")) == ("on", "no")
    assert [s.value("subsys") for s in logging.all("logger_subsys")] == ["A", "B"]
    assert [node.value("nodeid") for node in values.one("nodelist").all("node")] == [1, 2]


def test_open_sections_accept_any_key() -> None:
    values, found = check(
        "totem {\nversion: 2\n}\nquorum {\ndevice {\nmodel: net\nanything: 1\nnet {\nhost: q\n}\n}\n}\n"
        "resources {\nsystem {\nmemory_used {\nmax: 80\npoll_period: 5\n}\n}\n}\n"
    )
    assert not found
    device = values.one("quorum").one("device")
    assert device.value("anything") == "1"
    assert device.one("net").value("host") == "q"


def test_every_key_is_documented_and_its_default_valid() -> None:
    listed = list(keys())
    assert len({(info.section, info.key) for info in listed}) == len(listed)
    for info in listed:
        old = info.section in ("timeout", "totem.timeout", "qb")
        override = info.section in ("logging.logger_subsys", "logging.logging_daemon")
        assert info.doc or old or override, f"{info.section}.{info.key}"
        assert info.change in ("live", "reload", "start", "ignored"), info


def test_reference_in_the_documentation_is_current() -> None:
    page = "docs/reference/configuration.md"
    text = (ROOT / page).read_text(encoding="utf-8")
    assert replace_reference(text) == text, f"run python -m aisexec.config.document {page}"


def test_reference_lists_the_keys_without_effect_apart() -> None:
    tables, _, ignored = reference().partition("### Keys without effect")
    for info in keys():
        assert f"`{info.key}`" in (ignored if info.change == "ignored" else tables), info
    assert "`rrp_mode`" not in tables


def test_manual_page_is_current() -> None:
    page = ROOT / "docs" / "man" / "corosync.conf.5"
    text = page.read_text(encoding="utf-8")
    assert replace_keys(text) == text, "run python -m aisexec.config.manual docs/man/corosync.conf.5"


def test_manual_page_names_every_key() -> None:
    text = (ROOT / "docs" / "man" / "corosync.conf.5").read_text(encoding="utf-8").replace("\\-", "-")
    for info in keys():
        assert info.section in OLDER or not info.section or info.key in text, info
