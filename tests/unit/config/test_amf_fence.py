"""Validation of the fence command by `aisexec -t`."""

from __future__ import annotations

import pytest

from aisexec.config.amf.fence import check_fence
from aisexec.config.grammar import parse
from aisexec.config.machine import Machine, describe_agent
from aisexec.config.problems import Problems
from aisexec.config.schema import validate

METADATA = """<?xml version="1.0" ?>
<resource-agent name="fence_example" shortdesc="An agent" >
<parameters>
\t<parameter name="action" unique="0" required="1">
\t<parameter name="plug" unique="0" required="1" obsoletes="port">
\t<parameter name="port" unique="0" required="1" deprecated="1">
\t<parameter name="username" unique="0" required="0" obsoletes="login">
</parameters>
</resource-agent>
"""


def warnings_for(fence, *own, **machine):
    nodes = "".join(
        f"    node {{\n        ring0_addr: 192.0.2.{place}\n        name: n{place}\n{line}    }}\n"
        for place, line in enumerate((f"        fence: {one}\n" if one else "" for one in own), start=1)
    )
    text = f"amf {{\n    fence: {fence}\n}}\nnodelist {{\n{nodes}}}\n"
    problems = Problems()
    root = validate(parse(text.encode(), "corosync.conf")[0])[0]
    check_fence(root, Machine(**{"describe_agent": lambda program: METADATA, **machine}), problems)
    return [str(problem).partition(": ")[2] for problem in problems.found]


@pytest.mark.parametrize(
    ("fence", "own"),
    [
        ("/usr/local/sbin/power-off", ""),
        ("fence_example username=admin", "plug=1"),
        ("fence_example -l admin -o reboot", "port=1"),
    ],
)
def test_valid_fence_configuration_gives_no_warning(fence, own):
    assert warnings_for(fence, own) == []


def test_node_without_fence_options_gives_a_warning():
    (text,) = warnings_for("fence_example", "plug=1", "")
    assert "node n2 has no fence options" in text


def test_options_are_checked_against_the_agent_metadata():
    unknown, missing = warnings_for("fence_example", "plugs=1")
    assert "has no option 'plugs' (node n1)" in unknown
    assert "needs option 'plug' (node n1)" in missing


def test_missing_fence_command_gives_a_warning():
    (text,) = warnings_for("power-off", "", command_problem=lambda program: f"there is no program {program}")
    assert "there is no program power-off" in text


def test_agent_is_run_for_its_metadata(tmp_path):
    agent = tmp_path / "fence_example"
    agent.write_text('#!/bin/sh\n[ "$*" = "-o metadata" ] && echo "<parameters>"\n')
    agent.chmod(0o755)
    assert describe_agent(str(agent)) == "<parameters>\n"
    agent.write_text("#!/bin/sh\necho 'no module' >&2\nexit 1\n")
    with pytest.raises(ValueError, match="no module"):
        describe_agent(str(agent))
    (text,) = warnings_for(str(agent), "plug=1", describe_agent=describe_agent)
    assert f"cannot read the metadata of {agent}: no module" in text
