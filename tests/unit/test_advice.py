"""Each command that a message advises passes its program's parser, and each configuration line is valid.

The advice comes from the source, so a new message needs no entry here. No command is carried out.
"""

from __future__ import annotations

import argparse
import configparser
import getopt
import re
import shlex
import shutil
import subprocess
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import suppress
from functools import cache, partial
from importlib import import_module
from itertools import product
from unittest.mock import patch

import click
import pytest

from aisexec import keygen
from aisexec.config import grammar
from aisexec.config.amf import grammar as amf_grammar
from aisexec.config.amf.foreign_keys import FOREIGN_NAMES
from aisexec.config.amf.load import build_cluster
from aisexec.config.model import Node
from aisexec.config.problems import Problems
from aisexec.config.schema import keys, section_docs, validate
from aisexec.options import Options
from aisexec_tools.aisctl import main as aisctl
from aisexec_tools.corosync import blackbox, cfgtool, cmapctl, cpgtool, objctl, quorumtool
from aisexec_tools.corosync.console import Failure
from tests.harness import advice
from tests.harness.advice import FIELD, Advice
from tests.harness.pages import ROOT

pytestmark = pytest.mark.tier("ci")

EXAMPLES: Mapping[str, Sequence[str]] = {
    FIELD: ("1", "db", "node1", "lock", "/srv", "192.0.2.10/24", "A=1", "ipv4", "1500", ""),
    "...": ("", "/bin/true", "node1"),
    "ADDRESS/PREFIX": ("192.0.2.10/24",),
    "ADDRESS": ("192.0.2.1", "192.0.2.2"),
    "COMMAND": ("/bin/true",),
    "DEVICE": ("/dev/sdb1",),
    "DIRECTORY": ("/srv",),
    "[TYPE [OPTIONS]]": ("xfs noatime",),
    "LEASE": ("1f",),
    "NUMBER": ("1",),
    "SERVICE": ("db",),
    "URL": ("https://example.org/",),
    "VOTES": ("1",),
}
"""What a reader may put in for each placeholder. Other placeholders, such as NAME, are valid as they are."""

PLACEHOLDER = re.compile(f"({'|'.join(map(re.escape, EXAMPLES))})")

NODES = (Node(1, "192.0.2.1", "node1", 1), Node(2, "192.0.2.2", "node2", 1))
AROUND = "service db {\nrun = db\n}\nnode_check db {\nrun = up\n}\n"
PLACES = (
    "service web {{\n{}\n}}",
    "service web {{\nagent = ocf:heartbeat:drbd\n{}\n}}",
    "service web {{\nrun = web\n{}\n}}",
    "{}",
    "node_check up {{\n{}\n}}",
    "alert mail {{\n{}\n}}",
    "alert mail {{\nwebhook = https://example.org/\n{}\n}}",
    "group {{\n{}\n}}",
    "safAmfCluster = c {{ safApp = a {{ safSg = g {{ safSu = u {{\n{}\n}}\n}}\n}}\n}}",
    "safAmfCluster = c {{ safApp = a {{ safSg = g {{ safSu = u {{\nsaAmfSUHostedByNode = node1\n"
    "safComp = c {{\n{}\n}}\n}}\n}}\n}}\n}}",
    "safAmfCluster = c {{ safApp = a {{ safSg = db {{\n}}\nsafSi = i {{\n{}\n}}\n}}\n}}",
)
"""The places in amf.conf at which a reader may put a line."""


class AcceptedError(Exception):
    """Stops a program after it has parsed its arguments."""


def examples(one: Advice) -> Iterator[str]:
    for reading in one.readings:
        parts = [EXAMPLES.get(part, (part,)) for part in PLACEHOLDER.split(reading)]
        yield from ("".join(chosen) for chosen in product(*parts))


def parse_aisctl(words: list[str]) -> None:
    command: click.Command = aisctl.root()
    while isinstance(command, click.Group) and words and not words[0].startswith("-"):
        _, found, words = command.resolve_command(click.Context(command), words)
        assert found is not None
        command = found
    try:
        command.make_context("aisctl", list(words))
    except click.exceptions.Exit:
        assert "--help" in words
    except click.MissingParameter:
        if words:  # Without any, the message only names the command, which then asks for its arguments.
            raise


def parse_until(owner: object, step: str, main: Callable[[list[str]], int], words: list[str]) -> None:
    """Run a program up to the step that follows the parsing of its arguments."""
    with patch.object(owner, step, side_effect=AcceptedError), suppress(AcceptedError):
        assert main(words) == 0


def parse_blackbox(words: list[str]) -> None:
    with patch.object(blackbox, "_fresh_recording", return_value="file"):
        parse_until(blackbox, "read", blackbox.command, words)


def parse_with_argparse(module: str, words: list[str]) -> None:
    loaded = import_module(module)
    parser: argparse.ArgumentParser = (getattr(loaded, "build_parser", None) or loaded._parser)()
    try:
        parser.parse_args(words)
    except SystemExit as end:
        if end.code:
            raise AssertionError from end


def parse_systemd(program: str, words: list[str]) -> None:
    """With --help at the end, the program parses the options and lists its verbs, but does nothing."""
    command = [program, *words, "--help"]
    done = subprocess.run(command, capture_output=True, text=True, timeout=60, check=False)
    assert done.returncode == 0
    assert program != "systemctl" or re.search(rf"^  {re.escape(words[0])} ", done.stdout, re.M)


def parsers() -> dict[str, Callable[[list[str]], object]]:
    setup = configparser.ConfigParser()
    setup.read(ROOT / "setup.cfg")
    scripts = re.findall(r"(\S+) = (\S+):", setup["options.entry_points"]["console_scripts"])
    return {
        **{name: partial(parse_with_argparse, module) for name, module in scripts},
        "aisctl": parse_aisctl,
        "aisexec": Options,
        "corosync-blackbox": parse_blackbox,
        "corosync-cfgtool": cfgtool.parse,
        "corosync-cmapctl": partial(parse_until, cmapctl, "connect", cmapctl.command),
        "corosync-cpgtool": cpgtool.parse,
        "corosync-keygen": partial(parse_until, keygen, "_generate", keygen.main),
        "corosync-objctl": partial(parse_until, cmapctl, "connect", objctl.command),
        "corosync-quorumtool": quorumtool.parse_arguments,
    }


def is_accepted(one: Advice, by: Mapping[str, Callable[[list[str]], object]]) -> bool:
    refusals = (AssertionError, click.UsageError, getopt.GetoptError, Failure, quorumtool.Finished)
    for line in examples(one):
        with suppress(*refusals):
            program, *words = shlex.split(line)
            by[program](words)
            return True
    return False


def is_valid_in_amf_conf(one: Advice) -> bool:
    if opened := re.match(r"(\w+) (?:= )?\w+ \{", one.readings[0]):
        return opened[1] in amf_grammar.BLOCKS
    return any(not is_refused(line, place) for line, place in product(examples(one), PLACES))


@cache
def is_refused(line: str, place: str) -> bool:
    number = (AROUND + place.partition("{}")[0]).count("\n") + 1
    problems = Problems()
    root = amf_grammar.parse(f"{AROUND}{place.format(line)}\n".encode(), "amf.conf", problems)
    build_cluster(root, NODES, problems)
    return any(error.where.line == number for error in problems.errors)


def is_valid_in_corosync_conf(one: Advice) -> bool:
    """The line must be valid in the section that the message names, or else in one that has its key."""
    named = re.search(r"(?:in|to) section (\w+)|in (?:a|this|the) (\w+) section", one.message)
    sections = [path.split(".") for path in ("", *section_docs())]
    for line, path in product(examples(one), sections):
        if named and path[-1] != (named[1] or named[2]) and "{" not in line:
            continue
        if "on its own line" in one.message:
            line = re.sub(r"(\{|\w+: \S+|\}) ", "\\1\n", line)
        opened = [f"{name} {{" for name in path if name]
        root, problems = grammar.parse("\n".join([*opened, line, *"}" * len(opened), ""]).encode(), "file")
        is_closed = "{" in line or any(
            (key.section, key.key) == (".".join(path), line.partition(":")[0]) for key in keys()
        )
        if is_closed and not problems.found:
            found = [each for each in validate(root)[1].found if " is missing" not in each.what]
            if not found:
                return True
    return False


@pytest.fixture(scope="module")
def strings() -> list[tuple[str, str]]:
    return advice.product_strings()


def test_advised_commands_pass_their_parsers(strings: list[tuple[str, str]]) -> None:
    known = parsers()
    found = [one for where, text in strings for one in advice.commands(where, text, known)]
    assert len(found) > 100
    assert [str(one) for one in found if not is_accepted(one, known)] == []


@pytest.mark.skipif(shutil.which("systemctl") is None, reason="needs packages: systemd")
def test_advised_commands_of_systemd_pass_its_parser(strings: list[tuple[str, str]]) -> None:
    known = {name: partial(parse_systemd, name) for name in ("systemctl", "journalctl")}
    found = [one for where, text in strings for one in advice.commands(where, text, known)]
    assert len(found) > 10
    assert [str(one) for one in found if not is_accepted(one, known)] == []
    for wrong in ("`systemctl disable --know nginx`", "`systemctl switch-off nginx`"):
        assert [is_accepted(one, known) for one in advice.commands("", wrong, known)] == [False]


def test_advised_lines_of_amf_conf_are_valid(strings: list[tuple[str, str]]) -> None:
    assert [place for place in PLACES if not is_refused("no_such_key = 1", place)] == []
    messages = (one for one in strings if not one[0].startswith("tools/demo/"))  # which prints its variables
    found = [one for where, text in messages for one in advice.service_lines(where, text)]
    assert len(found) > 30
    assert [str(one) for one in found if not is_valid_in_amf_conf(one)] == []


def test_advised_lines_of_corosync_conf_are_valid(strings: list[tuple[str, str]]) -> None:
    found = [one for where, text in strings for one in advice.corosync_lines(where, text)]
    assert len(found) > 40
    syntax = ("key: value",)
    assert [str(one) for one in found if one.readings != syntax and not is_valid_in_corosync_conf(one)] == []


@pytest.mark.parametrize("key", FOREIGN_NAMES)
def test_keys_that_are_advised_for_those_of_other_systems_exist(key: str) -> None:
    problems = Problems()
    build_cluster(amf_grammar.parse(f"service a {{\n{key} = 1\n}}".encode(), "", problems), NODES, problems)
    assert not [one for one in problems.errors if re.search("unknown key|is called", one.what)]


@pytest.mark.parametrize(
    "source",
    [
        '"no network device has an address in this subnet; set one, as in device = eth0"',
        '"write mount = eth0"',
        'f"Run `aisctl node confirm {name}`."',
        'f"It is stale. Run: aisctl service promote {name} --accept-data-loss"',
        '"Run aisctl status --all on another node."',
        'aisctl("node", "confirm", name)',
        'Step(Act.RUN, argv=("corosync-cfgtool", "-Z"))',
        '"see `corosync-cfgtool -Z`"',
        '"run `aisexec --check`"',
        "\"write 'secauth: maybe'\"",
        "\"write 'two_node: 1' in section totem\"",
        '"add uidgid { uid: 5 } to corosync.conf"',
    ],
)
def test_wrong_advice_is_found(source: str) -> None:
    ((_, text),), known = advice.strings_of(f"text = {source}"), parsers()
    verdicts = [
        *(is_accepted(one, known) for one in advice.commands("", text, known)),
        *map(is_valid_in_amf_conf, advice.service_lines("", text)),
        *map(is_valid_in_corosync_conf, advice.corosync_lines("", text)),
    ]
    assert verdicts == [False]
