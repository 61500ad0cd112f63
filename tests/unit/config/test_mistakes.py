"""Each common typing mistake gives one message with its line and a suggested fix."""

from __future__ import annotations

from pathlib import Path

import pytest

from aisexec.config.effective import effective
from aisexec.config.keyfile import looks_edited
from aisexec.config.load import load
from aisexec.config.problems import exit_code_of
from aisexec.exit_codes import ExitCode
from tests.unit.config.support import all_messages, configure, derived, machine, messages, nodelist

ONE = nodelist("nodeid:1 ring0_addr:192.0.2.1")


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("a {\nb\n{\nc: 1\n}\n}\n", "2: the opening brace of section 'b' is on the next line; write 'b {'"),
        ("a {\n  b: 1\nc {\n  d: 1\n}\n",
         "1: missing closing brace: section 'a' starts here and is still open in line 3;"
         " write '}' above that line"),
        ("a {\nb {\nc: 1\nb {\nc: 2\n}\n}\n",
         "2: missing closing brace: section 'a.b' starts here and is still open in line 4;"
         " write '}' above that line"),
        ("token = 5\n", "1: 'token = 5' is neither a section nor a value; write 'token: 5'"),
        ("a {\n\u00a0b: 1\n}\n",
         "2: '\\xa0b' is not a valid name; it contains an invisible character, no-break space (U+00A0):"
         " retype the line"),
    ],
)  # fmt: skip
def test_syntax_error_is_the_only_message(tmp_path: Path, text: str, expected: str) -> None:
    path = tmp_path / "corosync.conf"
    path.write_text(text, "utf-8")
    loaded = load(str(path), {})
    assert all_messages(loaded) == [expected]
    assert exit_code_of(loaded.problems.found) == ExitCode.MAIN_CONFIG_READ


@pytest.mark.parametrize(
    ("totem", "expected"),
    [
        ("token: 5000 # ms", "write 'token: 5000': a comment must be on its own line"),
        ('token: "5000", // slow', "write 'token: 5000': a comment must be on its own line"),
        ("token: '5000'", "write 'token: 5000': values must not be quoted"),
        ("token: 5000;", "write 'token: 5000': a comment must be on its own line"),
        ("token: = 5000", "write 'token: 5000': only one ':' separates key and value"),
        ("token: 5000\u200b", "write 'token: 5000': it contains an invisible character,"
         " zero width space (U+200B)"),
        ("token: 5s", "write 5000 without a unit; the unit is always ms"),
        ("token: 5000 ms", "write 5000 without a unit; the unit is always ms"),
        ("netmtu: 1500bytes", "write 1500 without a unit; the unit is always bytes"),
        ("secauth: OFF", "write off, in lower case"),
        ("secauth: (off)", "write 'secauth: off': values must not be in brackets"),
        ("token: many", "write a number from 0 to 4294967295"),
    ],
)  # fmt: skip
def test_stray_text_around_a_value_gets_a_hint(tmp_path: Path, totem: str, expected: str) -> None:
    (found,) = messages(configure(tmp_path, f"transport: udpu\n{totem}", ONE))
    assert found.startswith("4: totem.")
    assert found.endswith(expected)


@pytest.mark.parametrize(
    ("written", "why"),
    [
        ("192.0.2.1 # first", "a comment must be on its own line"),
        ("192.0.2.1/24", "an address must not have a prefix length"),
        ("192.0.2.1:5405", "set the port with 'mcastport' in section totem.interface"),
        ("[192.0.2.1]:5405", "set the port with 'mcastport' in section totem.interface"),
        ("udp://192.0.2.1", "an address must not be a URL"),
        ('"192.0.2.1"', "values must not be quoted"),
    ],
)
def test_stray_text_around_an_address_gets_a_hint(tmp_path: Path, written: str, why: str) -> None:
    rest = f"nodelist {{\nnode {{\nring0_addr: {written}\n}}\n}}"
    (found,) = all_messages(configure(tmp_path, rest=rest))
    assert found.startswith("7: failed to parse node address")
    assert found.endswith(f"write 'ring0_addr: 192.0.2.1': {why}")


@pytest.mark.parametrize(
    ("name", "expected"),
    [
        ("web # main site", "'# main site' is part of the value; a comment must be on its own line"),
        ('"web"', "the quotes are part of the value; remove them, on all nodes"),
        ("web\u00a01", "the value contains an invisible character: no-break space (U+00A0);"
         " retype the value"),
    ],
)  # fmt: skip
def test_stray_text_in_a_name_gives_a_warning(tmp_path: Path, name: str, expected: str) -> None:
    loaded = configure(tmp_path, f"transport: udpu\ncluster_name: {name}", ONE)
    assert messages(loaded) == [f"4: warning: totem.cluster_name: {expected}"]
    assert derived(loaded).cluster_name == name


def test_missing_key_error_names_the_misspelt_key(tmp_path: Path) -> None:
    rest = nodelist("nodeid:1 ring0_addr:192.0.2.1", "nodeid:2 ring_addr:192.0.2.2")
    assert messages(configure(tmp_path, rest=rest)) == [
        "12: a node without ring0_addr cannot be reached: the key is misspelt as 'ring_addr';"
        " write 'ring0_addr: 192.0.2.2'"
    ]


def test_a_short_token_is_one_message(tmp_path: Path) -> None:
    (found,) = messages(configure(tmp_path, "transport: udpu\ntoken: 20"))
    assert "(20 ms) may not be less than (30 ms); raise it (the unit is milliseconds)" in found


def test_a_consensus_that_is_too_short_is_a_warning(tmp_path: Path) -> None:
    (found,) = messages(configure(tmp_path, "transport: udpu\nconsensus: 500"))
    assert found.startswith("4: warning: totem.consensus (500 ms) is less than 1.2 * token (3600 ms)")
    assert not messages(configure(tmp_path, "transport: udpu\nconsensus: 3600"))


def test_obsolete_service_section_gives_a_warning(tmp_path: Path) -> None:
    (found,) = messages(configure(tmp_path, rest=ONE + "service {\nname: pacemaker\nver: 0\n}"))
    assert found.startswith("11: warning: section service has no effect; it starts nothing")


def test_a_byte_order_mark_is_skipped(tmp_path: Path) -> None:
    path = tmp_path / "corosync.conf"
    text = "totem {\nversion: 2\ntransport: udpu\n}\n" + ONE
    path.write_text(text, "utf-8-sig")
    assert effective(load(str(path), {}), machine()) is not None


@pytest.mark.parametrize("encoding", ["utf-16", "utf-16-le", "utf-16-be"])
def test_utf16_file_gives_one_error(tmp_path: Path, encoding: str) -> None:
    path = tmp_path / "corosync.conf"
    path.write_text("# shop\ntotem {\nversion: 2\n}\n", encoding)
    (problem,) = load(str(path), {}).problems.found
    assert problem.what == "the file is in UTF-16"


def test_bare_carriage_returns_give_one_error(tmp_path: Path) -> None:
    path = tmp_path / "corosync.conf"
    path.write_bytes(b"# shop\rtotem {\rversion: 2\r}\r")
    (problem,) = load(str(path), {}).problems.found
    assert problem.what == "all lines end in a bare carriage return"


@pytest.mark.parametrize(
    ("key", "expected"),
    [
        (b"\xf0" * 256, ""),
        (b"\xf0" * 255 + b"\n", ""),
        (b"\xf0" * 256 + b"\n", "ends in a line break or spaces"),
        (b"k" * 130 + b"\r\n", "ends in a line break or spaces"),
        (b"0a1F" * 64 + b"\n", "is hexadecimal text"),
        (b"\xef\xbb\xbf" + b"k" * 128, "begins with a byte order mark"),
    ],
)
def test_key_altered_by_an_editor_is_detected(key: bytes, expected: str) -> None:
    assert looks_edited(key).startswith(expected)
    assert bool(looks_edited(key)) == bool(expected)
