"""Validation of the fence command by `aisexec -t`."""

from __future__ import annotations

import pytest

from aisexec.config.amf.fence import check_fence
from aisexec.config.changes import changes
from aisexec.config.fence_keys import fence_topology
from aisexec.config.grammar import parse
from aisexec.config.machine import Machine, describe_agent
from aisexec.config.problems import Problems
from aisexec.config.schema import validate
from tests.harness.shared.unit.config_fence import METADATA, NODES, checked, device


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


# Several devices.


@pytest.mark.parametrize(("levels", "count"), [("disk", 2), ("disk, board", 2), ("disk + board", 0)])
def test_two_nodes_need_power_fencing_in_every_level(levels, count):
    amf = (
        device("board") + device("disk", "fence_scsi") + f"fence_levels: {levels}\n}}\nquorum {{\ntwo_node: 1"
    )
    assert sum("cuts no power" in text for text in checked(amf)[1]) == count


def test_each_node_gets_its_own_levels_and_options():
    amf = device("board", "fence_example", "node: n1 plug=7") + device("a", "fence_example", "timeout: 4min")
    amf += device("b", "/bin/off --now") + "fence_levels: board, a + b\nfence_timeout: 1.5s"
    root, found = checked(amf, NODES.replace("name: n2", "name: n2\nfence_levels: board, b"))
    topology, (first, second) = fence_topology(root)
    assert found == []
    (board,), (a, b) = topology.levels(first)
    assert board.command("off").input == "plug=7\naction=off\nnodename=n1\n"
    assert (a.options, a.timeout, b.timeout) == ({"plug": "n1"}, 240.0, 1.5)
    assert [[one.command("off").argv for one in level] for level in topology.levels(second)] == [
        [("/bin/off", "--now", "n2")]
    ]


@pytest.mark.parametrize(
    ("amf", "expected"),
    [
        (device("a") + device("b"), "several fence devices, but no fence_levels"),
        (device("a") + device("a") + "fence_levels: a", "name 'a' is taken"),
        (device("pdu_a") + "fence_levels: pdua", "did you mean 'pdu_a'"),
        (device("a") + "fence_levels: a,", "there is no fence device ''"),
        (device("a") + device("b", "fence_example", "node: n1") + "fence_levels: a + b", "cannot fence n2"),
        (device("a", "fence_example", "node: n1"), "no fence device can fence node n2"),
        (device("a", "fence_example", "node: n3"), "there is no node n3"),
        (device("a", "fence_example", "node: plug=1"), "name is missing"),
        (device("a", "fence_example", "node: n1 plug='1"), "close the quotes"),
        (device("a", "fence_example 'x"), "close the quotes"),
        (device("a", ""), "has no agent"),
        ("fence_device {\nname: a\n}", "agent is missing"),
        ("fence_device {\nagent: fence_example\n}", "name is missing"),
        (device("a", "/bin/off", "unfence: yes"), "need a fence agent"),
        (device("a", "fence_scsi", "status: no"), "needs its status"),
        (device("a", "fence_mpath"), "reservation key"),
        (device("a", "fence_kdump"), "only after a kernel crash"),
        (device("a", "fence_example power_timeout=90"), "killed after 60 s"),
        (device("a") + "fence_delay: 15", "too short for any fence"),
        (device("a") + "fence_delay: soon", "is not a duration"),
        (device("a", "fence_example", "timeout: 120"), "is too short"),
    ],
)
def test_mistake_is_reported(amf, expected):
    found = checked(amf)[1]
    assert any(expected in text for text in found), found


def test_status_and_unfencing_are_checked_against_the_metadata():
    metadata = METADATA + '<action name="on" on_target="1" automatic="1"/>\n<action name="off" />'
    found = " ".join(checked(device("a"), describe_agent=lambda program: metadata)[1])
    assert "write 'status: no'" in found
    assert "without unfencing" not in found
    for line in ("unfence: no", "status: no"):
        warnings = checked(device("a", "fence_example", line), describe_agent=lambda program: metadata)[1]
        assert "protects nothing without unfencing" in " ".join(warnings)


@pytest.mark.parametrize(
    "line",
    [
        "fence: fence_example password=hunter2",
        "fence: fence_example password=one hunter2",
        "fence: fence_example password=one #hunter2",
        "fence: fence_example password=one{hunter2",
        "fence: fence_example password=hunter2{",
        "fence = fence_example -p hunter2",
        "fence fence_example -p hunter2:x",
        device("a", "fence_example", "node: n1 password=hunter2{x"),
    ],
)
def test_no_message_has_a_password(line):
    nodes = NODES.replace("name:", "fence: plug=1\nname:")
    found = checked(line, nodes, is_public=lambda path: True)[1]
    assert found
    assert "hunter2" not in " ".join(found)


def test_reload_does_not_log_a_password():
    def tree(word):
        amf = f"fence: x {word}\nfense: fence_x password={word}\n" + device("a", word, f"node: n1 -p {word}")
        return parse(f"amf {{\n{amf}}}\nnodelist {{\nnode {{\nfence: {word}\n}}\n}}\n".encode(), "c")[0]

    lines = [str(change) for change in changes(tree("hunter1"), tree("hunter2"))]
    assert len(lines) == 5
    assert "hunter" not in " ".join(lines)
