"""Parsing of amf.conf in its three syntaxes, and its error messages."""

from __future__ import annotations

from pathlib import Path

import pytest

from aisexec.config.amf.grammar import parse
from aisexec.config.amf.load import amf_path
from aisexec.config.problems import Problems
from aisexec.config.types.cluster import ALL, Cluster, Kind, Redundancy
from tests.harness.shared.unit.config_amf import NODES, QUORUM, cluster, wrong
from tests.unit.config.support import configure, derived, messages, nodelist

TWO_NODE = QUORUM.replace("}", "two_node: 1\n}")


def test_a_service_in_five_lines(tmp_path: Path) -> None:
    made = cluster(
        tmp_path,
        """
        service web {
            run = /usr/sbin/nginx -g "daemon off;"    # or: unit = nginx.service
            nodes = beta alpha
            address = 192.0.2.10/24 eth1
            check = curl -fsS http://192.0.2.10/ping
            every = 500ms
        }
        """,
    )
    (group,), units = made.groups, made.units
    assert (group.redundancy, [unit.node for unit in units]) == (Redundancy.TWO_N, ["beta", "alpha"])
    address, program = units[0].components
    assert (address.kind, address.address, address.device) == (Kind.ADDRESS, "192.0.2.10/24", "eth1")
    assert program.instantiate == ("/usr/sbin/nginx", "-g", "daemon off;")
    assert program.check is not None
    assert program.check.period == 0.5
    assert made.instances[0].label == "web"
    assert made.digest


def test_copies_and_all_nodes(tmp_path: Path) -> None:
    made = cluster(tmp_path, "service a { run = x }\nservice b {\nunit = b.service\ncopies = all\n}\n")
    assert [unit.node for unit in made.units] == ["alpha", "beta", "gamma"] * 2
    assert [group.redundancy for group in made.groups] == [Redundancy.TWO_N, Redundancy.N_WAY_ACTIVE]
    assert made.instances[1].active == ALL
    assert made.units[3].components[0].terminate == ("systemctl", "stop", "b.service")


def test_equivalent_files_have_the_same_digest(tmp_path: Path) -> None:
    one = cluster(tmp_path, "service a {\n  run = x y\n}\n")
    other = cluster(tmp_path, "# the same\nservice a { run =   x  'y' }")
    assert one == other
    assert one.digest != cluster(tmp_path, "service a { run = x z }").digest


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("service a {\nrun = x\nnodes = alpha gama\n}",
         "3: there is no node 'gama' in the nodelist; did you mean 'gamma'?"),
        ("service a {\nnodes = alpha\n}",
         "1: service a has nothing to run; write run = COMMAND, or unit = NAME.service"),
        ("service a {\nrun = x\nadress = 192.0.2.9/24\n}",
         "3: unknown key 'adress'; did you mean 'address'?"),
        ("service a {\nrun = x\naddress = 192.0.2.9\n}",
         "3: 192.0.2.9 has no prefix length; add the network's prefix, as in 192.0.2.9/24"),
        ("service a {\nrun = x 'y\n}", "2: run: no closing quotation; close the quotes"),
        ("service a {\nrun = bin/x\n}", "2: 'bin/x' is a relative path; use an absolute path"),
        ("service a {\nrun = x\ncheck = y\nevery = often\n}",
         "4: every: 'often' is not a duration; write 500ms, 5s or 2min"),
        ("service a {\nrun = x\n}\nservice a {\nrun = x\n}",
         "4: duplicate safApp=a (first defined at {file}:1); rename it"),
        ("service a {\nrun = x\n", "1: block service a is not closed; write '}'"),
        ("run = x", "1: 'run' is outside any block; write 'service NAME {' above it"),
        ("service a {\nrun = x\ncopies = many\n}",
         "3: copies: invalid value 'many'; write a whole number of at least 1"),
    ],
)  # fmt: skip
def test_mistakes_are_reported_with_line_and_fix(tmp_path: Path, text: str, expected: str) -> None:
    assert wrong(tmp_path, text) == [expected.replace("{file}", f"{tmp_path}/amf.conf")]


def test_a_brace_or_a_hash_in_a_command_is_part_of_it() -> None:
    problems = Problems()
    root = parse(b"service a {\n run = awk '{ print \"#\" }' f#1 {x}\n}\n", "f", problems)
    assert not problems.found
    assert root.blocks[0].items[0].value == "awk '{ print \"#\" }' f#1 {x}"


def test_path_comes_from_the_environment_or_the_main_directory(tmp_path: Path) -> None:
    main = str(tmp_path / "corosync.conf")
    assert amf_path(main, {}) is None
    assert amf_path(main, {"COROSYNC_AMF_CONFIG_FILE": "/x"}) == "/x"
    (tmp_path / "amf.conf").touch()
    assert amf_path(main, {}) == str(tmp_path / "amf.conf")


def test_disabled_mode_ignores_the_file(tmp_path: Path) -> None:
    (tmp_path / "amf.conf").write_text("broken {")
    loaded = configure(tmp_path, rest=NODES + "amf {\nmode: disabled\n}\n")
    assert derived(loaded).amf == Cluster()


RAID = """
safAmfCluster = demo {
    saAmfClusterStartupTimeout = 3000
    safAmfNode = first {
        saAmfNodeClmNode=alpha
        saAmfNodeSuFailoverMax=2
    }
    safAmfNode = beta { }
    safApp = testamf {
        clccli_path = /opt/test
        saAmfCompCmdEnv {
            var1=val1
        }
        safSg = raid {
            saAmfSGRedundancyModel = nplusm
            saAmfSGNumPrefStandbySUs = 2
            saAmfCompInstantiateCmd = testamf1
            saAmfCompInstantiateCmdArgv = one two
            saAmfCompDefaultCallbackTimeOut = 500
            safHealthcheckKey = key1 {
                saAmfHealthcheckPeriod = 2000
            }
            safSu = x {
                saAmfSUHostedByNode = first
                safComp = a {
                    saAmfCompCapability = 1_active
                    saAmfCompCmdEnv {
                        var2=val2
                    }
                }
                safComp = b { }
            }
            safSu = y {
                saAmfSUHostedByNode = beta
                safComp = a { }
            }
        }
    }
}
"""


def test_classes_with_defaults_for_everything(tmp_path: Path) -> None:
    made = cluster(tmp_path, RAID)
    (group,), (instance,) = made.groups, made.instances
    assert (made.startup, group.redundancy, group.standby) == (3.0, Redundancy.N_PLUS_M, 2)
    assert [(unit.label, unit.node) for unit in made.units] == [("x", "alpha"), ("y", "beta")]
    assert [node.failovers and node.failovers.most for node in made.nodes] == [2, None]
    a, b = made.units[0].components
    assert a.name == "safComp=a,safSu=x,safSg=raid,safApp=testamf"
    assert (a.instantiate, a.aware, a.kind) == (("/opt/test/testamf1", "one", "two"), True, Kind.COMMANDS)
    assert (dict(a.env), dict(b.env)) == ({"var1": "val1", "var2": "val2"}, {"var1": "val1"})
    assert (a.max_active, a.max_standby, b.max_active) == (1, 0, 64)
    assert (a.times.set_role, a.times.instantiate) == (0.5, 30.0)
    assert [(check.key, check.period) for check in b.healthchecks] == [("key1", 2.0)]
    assert [part.name for part in instance.parts] == [
        "safCsi=a,safSi=raid,safApp=testamf",
        "safCsi=b,safSi=raid,safApp=testamf",
    ]


WORK = """
        safSi = small { }
        safSi = big {
            saAmfSIRank = 1
            saAmfSINumCSIs = 2
            safCsi = one {
                saAmfCSTypeName = A
                safCSIAttr = colour {
                    red
                    blue
                }
            }
        }
"""


def test_service_instances_are_sorted_by_rank_and_keep_their_attributes(tmp_path: Path) -> None:
    text = RAID.replace("        safSg = raid {", f"{WORK}        safSg = raid {{")
    made = cluster(tmp_path, text)
    assert [made.instances[number].label for number in made.groups[0].instances] == ["big", "small"]
    (part,) = made.instances[0].parts
    assert (part.type, part.attributes) == ("A", (("colour", "red"), ("colour", "blue")))
    assert wrong(tmp_path, text) == [
        "18: warning: saAmfSINumCSIs is 2, but the actual number is 1; remove it",
    ]


GROUP = """
group {
    name = testamf
    model = nplusm
    active-units = 1
    backup-units = 2
    unit {
        name = x
        component {
            name = comp_a_in_su_x
            model = 1_active_or_1_standby
        }
    }
    unit {
        name = y
        component {
            name = comp_a_in_su_y
        }
    }
}
"""


def test_group_syntax_defines_externally_started_components(tmp_path: Path) -> None:
    made = cluster(tmp_path, GROUP)
    assert (made.groups[0].active, made.groups[0].standby) == (1, 2)
    assert [unit.nodeid for unit in made.units] == [0, 0]
    (component,) = made.units[0].components
    assert (component.name, component.kind, component.max_active) == ("comp_a_in_su_x", Kind.EXTERNAL, 1)
    assert made.instances[0].parts[0].members == ("comp_a_in_su_x", "comp_a_in_su_y")


@pytest.mark.parametrize(
    ("text", "old", "new", "expected"),
    [
        (GROUP, "    backup-units = 2", "    preferred-standby-units = 2",
         "6: 'preferred-standby-units' belongs to an intermediate OpenAIS version and is not supported;"
         " write 'backup-units'"),
        (GROUP, "nplusm", "nway", "2: unknown model 'nway'; write one of 2n, nplusm, noredundancy"),
        (RAID, "ByNode = beta", "ByNode = delta",
         "34: there is no node 'delta' in the nodelist; did you mean 'beta'?"),
        (RAID, "nplusm", "nplusn", "15: saAmfSGRedundancyModel: 'nplusn'; did you mean 'nplusm'?"),
        (RAID, "saAmfSGNumPrefStandbySUs", "saAmfSGPrefStandbySUs",
         "16: unknown key 'saAmfSGPrefStandbySUs'; did you mean 'saAmfSGNumPrefStandbySUs'?"),
        (RAID, "        clccli_path = /opt/test\n", "",
         "16: 'testamf1' is a relative path; write clccli_path = /..."),
    ],
)  # fmt: skip
def test_mistakes_in_openais_syntaxes_are_reported(
    tmp_path: Path, text: str, old: str, new: str, expected: str
) -> None:
    assert old in text
    assert expected in wrong(tmp_path, text.replace(old, new))


@pytest.mark.parametrize(
    ("quorum", "expected"),
    [
        ("", "may run twice when the network fails"),
        (TWO_NODE, "services do not fail over from a node that stops responding"),
        (TWO_NODE + "amf {\ntwo_node_takeover: yes\n}\n", ""),
    ],
)
def test_warnings_about_quorum(tmp_path: Path, quorum: str, expected: str) -> None:
    (tmp_path / "amf.conf").write_text("service web { run = x }")
    two = nodelist("nodeid:1 name:alpha ring0_addr:192.0.2.1", "nodeid:2 name:beta ring0_addr:192.0.2.2")
    found = [line for line in messages(configure(tmp_path, rest=two + quorum)) if "service" in line]
    assert len(found) == bool(expected)
    assert all(expected in line for line in found)


@pytest.mark.parametrize(
    ("hosts", "quorum", "amf", "expected"),
    [
        ("n1 n2", "", "fence: fence_ipmilan", ""),
        ("n1 n2 n3", "", "fence: fence_ipmilan", "n3 has no fence options"),
        ("n1 n2", "last_man_standing: 1", "fence: fence_ipmilan", "n3 has no fence options"),
        ("n1 n2", "", "", "fence lines have no effect"),
    ],
)
def test_fence_lines_need_an_agent_and_a_node_that_only_votes_needs_none(
    tmp_path, hosts, quorum, amf, expected
):
    (tmp_path / "amf.conf").write_text(f"service web {{\nrun = x\nnodes = {hosts}\n}}")
    one, two, three = (f"nodeid:{n} name:n{n} ring0_addr:192.0.2.{n}" for n in (1, 2, 3))
    rest = nodelist(f"{one} fence:ip=a", f"{two} fence:ip=b", three)
    rest += f"quorum {{\nprovider: corosync_votequorum\n{quorum}\n}}\namf {{\n{amf}\n}}\n"
    found = [line for line in messages(configure(tmp_path, rest=rest)) if "fence " in line]
    assert len(found) == bool(expected)
    assert all(expected in line for line in found)


def test_fence_is_checked_without_services_because_locks_use_it(tmp_path: Path) -> None:
    one = nodelist("nodeid:1 ring0_addr:192.0.2.1")
    (line,) = messages(configure(tmp_path, rest=one + "amf {\nfence: fence_ipmilan\n}\n"))
    assert "has no fence options" in line
