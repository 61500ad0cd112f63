"""The help texts of the commands say what a first user needs."""

import re
import sys

import pytest

from aisexec.config import paths
from aisexec.config.amf import load
from aisexec.options import HELP
from aisexec_tools.aisctl import manual
from aisexec_tools.aisctl.main import main
from aisexec_tools.demo import kv

pytestmark = pytest.mark.tier("test")


def test_example_table_says_so_and_names_the_real_store(monkeypatch, capsys):
    monkeypatch.setattr(sys, "argv", ["kv.py", "--help"])
    with pytest.raises(SystemExit):
        kv.main()
    text = " ".join(capsys.readouterr().out.split())
    assert "example" in text
    assert "aisctl kv" in text


def test_no_help_of_aisctl_shows_a_range_as_a_formula():
    helps = {context.command_path: context.get_help() for context in manual.commands()}
    assert [command for command, text in helps.items() if re.search(r"x[<>]=|<=x", text)] == []


@pytest.mark.parametrize(
    "words", ["service move web --timeout -1", "service move web --timeout nan", "kv list --limit -1"]
)
def test_number_outside_its_range_is_a_usage_error(words, capsys):
    assert main(words.split()) == 64
    assert words.split()[-2] in capsys.readouterr().err


@pytest.mark.parametrize("variable", [paths.PATH_VARIABLES[0], load.PATH_VARIABLES[0]])
def test_daemon_names_the_variables_that_select_its_files(variable):
    assert variable in HELP
