"""The translation of a Pacemaker configuration keeps its meaning, or says on which line it does not."""

import json
import random
import re
import shlex
from pathlib import Path
from xml.sax.saxutils import quoteattr

import pytest
from click.testing import CliRunner

from aisexec.config.amf.grammar import parse
from aisexec.config.problems import Problems
from aisexec_tools.aisctl.importing import import_
from aisexec_tools.aisctl.main import main
from aisexec_tools.importing import pacemaker_forms
from aisexec_tools.importing.accounting import Element, Outcome, Verdict
from aisexec_tools.importing.command import translate
from aisexec_tools.importing.reading import UnreadableError
from aisexec_tools.importing.translation import translate_cib
from tests.harness.shared.unit.pacemaker_import import NAMES, NODES, UNFENCED, VIP, blocks, checked, crm

pytestmark = pytest.mark.tier("ci")

CASES = Path(__file__).parent / "pacemaker_cases"
UNITS = "primitive a systemd:a\nprimitive b systemd:b\nprimitive c systemd:c\n"
DATABASE = "primitive pg ocf:heartbeat:pgsqlms\nclone db pg meta promotable=true notify=true\n"


def case(name):
    return crm((CASES / name).read_text(), "")


def test_mandatory_order_restarts_the_later_service_as_a_group_does():
    result = crm(UNITS + "order first Mandatory: a b\ncolocation together inf: b a\n")
    assert result.verdict is Verdict.EXACT
    assert blocks(result)["b"] == "unit = b.service; with = a; after = a; restart_with = a"
    grouped = crm(UNITS + "group both a b\n")
    assert (grouped.verdict, blocks(grouped)["both"]) == (Verdict.EXACT, "unit = a.service; unit = b.service")


def test_fence_delay_keeps_its_unit():
    assert "    fence_delay: 15s\n" in case("fence-delay.crm").corosync


def test_both_power_switches_are_switched_off():
    (level,) = checked(case("two-pdus.crm"))["beta"]
    found = [(one.options["ip"], one.options["plug"], one.timeout, one.reboots) for one in level]
    assert found == [("192.0.2.201", "2", 240, True), ("192.0.2.202", "2", 60, True)]


def test_unfencing_is_kept():
    result = case("scsi.crm")
    assert "unfence: yes" in result.corosync
    assert checked(result)["alpha"][0][0].unfences
    assert ["cuts no power" in one.reason for one in result.remarks] == [True]


def test_sorted_set_of_pcs_asks_for_the_cib():
    result = case("sorted-set.pcs")
    assert (blocks(result), result.exit_status) == ({}, 3)
    assert any(one.line == 7 and "cibadmin -Q" in one.reason for one in result.remarks)


@pytest.mark.parametrize(
    ("name", "expected"),
    [
        ("roles.crm", {"cache": "agent = ocf:heartbeat:redis; standby = all",
                       "ip": "address = 192.0.2.10/24; with = app",
                       "app": "unit = app.service; with = cache"}),
        ("address-by-rule.crm", {"db-clone": "agent = ocf:heartbeat:Stateful; standby = all",
                                 "vip": "address = 192.0.2.10/24; optional = yes; with = db-clone"}),
        ("op-defaults.crm",
         {"db": "unit = mariadb.service; check_timeout = 600s; every = 30s; start = 600s; stop = 600s"}),
        ("lvm.crm", {"store": "agent = ocf:heartbeat:LVM-activate vgname=data vg_access_mode=system_id;"
                              " mount = /dev/data/lv /srv xfs"}),
        ("paf.crm", {"db": "agent = ocf:heartbeat:pgsqlms bindir=/usr/lib/postgresql/15/bin pgdata=/srv/data"
                           " pghost=/run/postgresql; meta = notify=true; standby = all",
                     "vip": "address = 192.0.2.10/24; with = db; after = db; restart_with = db"}),
        ("never-together.crm",
         {"dns1": "address = 192.0.2.51/24; apart = dns2", "dns2": "address = 192.0.2.52/24"}),
    ],
)  # fmt: skip
def test_services_of_the_cases(name, expected):
    result = case(name)
    assert (blocks(result), result.exit_status) == (expected, 0)


@pytest.mark.parametrize(
    ("text", "options", "verdict"),
    [
        ("location l a 100: beta", "; nodes = beta alpha gamma; failback = yes", "exact"),
        (
            "location l a 100: beta\nrsc_defaults resource-stickiness=100",
            "; nodes = beta alpha gamma",
            "exact",
        ),
        ("location cli-ban-a-on-alpha a role=Started -inf: alpha", "; nodes = beta gamma", "exact"),
        ("location l a -5: alpha", "; nodes = beta gamma", "exact"),
        ("location l a rule -inf: #uname ne beta and #uname ne gamma", "; nodes = beta gamma", "exact"),
        ("location l /^[ab]$/ -inf: gamma", "; nodes = alpha beta", "exact"),
        (
            "location l b 5: gamma\ncolocation x inf: b a",
            "; nodes = gamma alpha beta; failback = yes",
            "exact",
        ),
        ("property symmetric-cluster=false\nlocation l { a b c } 0: beta", "; nodes = beta", "exact"),
        ("colocation x -100: a b", "; prefer_apart = b", "different"),
        ("order o Optional: b a", "; after = b", "different"),
        ("order o Mandatory: a:stop b:stop", "; after = b; restart_with = b", "different"),
        ("tag t b c\norder o Mandatory: t a", "; after = b c; restart_with = b c", "exact"),
        ("rsc_defaults target-role=Stopped", "; enabled = no", "exact"),
        ("rsc_defaults critical=false\ncolocation x inf: a b", "; optional = yes; with = b", "exact"),
        ("rsc_defaults migration-threshold=1", "; migration_threshold = 1", "different"),
        ("rsc_defaults migration-threshold=INFINITY", "; migration_threshold = 0", "exact"),
        ("rsc_defaults failure-timeout=2min", "; failure_timeout = 120s", "different"),
        ("rsc_defaults failure-timeout=0", "; failure_timeout = 0", "exact"),
        ("property no-quorum-policy=ignore", "", "different"),
        ("op_defaults timeout=PT2M", "; check_timeout = 120s; start = 120s; stop = 120s", "exact"),
        ("clone k a meta clone-max=2", "; copies = 2", "exact"),
    ],
)
def test_converted_settings(text, options, verdict):
    result = crm(f"{UNITS}{text}\n")
    assert (blocks(result)[result.services["a"]], result.verdict.value) == (
        f"unit = a.service{options}",
        verdict,
    )


@pytest.mark.parametrize(
    "text",
    [
        "primitive x systemd:x meta is-managed=false",
        "primitive x systemd:x meta colour=red",
        "primitive x systemd:x op monitor interval=10s on-fail=fence",
        "primitive x systemd:x op start timeout=soon",
        "primitive x Dummy op monitor interval=10s OCF_CHECK_LEVEL=10",
        "primitive x upstart:x",
        "primitive x ocf:pacemaker:controld",
        "primitive x systemd:x\nlocation l x rule -inf: date gt 2030-01-01",
        "primitive x systemd:x\nlocation l x rule -inf: not_defined health",
        "primitive x systemd:x\nlocation l x rule -inf: defined #uname",
        "primitive x systemd:x\ncolocation l 50: x c",
        "primitive x systemd:x\ncolocation l inf: x c node-attribute=rack",
        "primitive x systemd:x\norder l Serialize: c x",
        "primitive x systemd:x\norder l Mandatory: c:stop x:start",
        "primitive x systemd:x\nrsc_ticket l site: x",
    ],
)
def test_a_loss_comments_out_the_service_and_its_dependants(text):
    result = crm(f"{UNITS}{text}\ncolocation d inf: a x\norder e Mandatory: a b\n")
    assert {"a", "b", "x"} <= set(result.left_out)
    assert (blocks(result).keys() <= {"c"}, result.exit_status) == (True, 3)
    lost = [one.line for one in result.findings if one.outcome is Outcome.NOT_CONVERTED]
    assert lost
    assert set(lost) <= {8, 9}


FENCE = "primitive f stonith:fence_dummy params pcmk_host_list=alpha"


@pytest.mark.parametrize(
    "text",
    [
        f"{FENCE} pcmk_off_action=reboot",
        f"{FENCE} meta target-role=Stopped",
        f"{FENCE} status_file='/a{{b'",
        f"{FENCE}\nfencing_topology beta: f",
        "primitive f stonith:fence_ipmilan params ip=192.0.2.101",
        "primitive f stonith:external/ssh params hostlist=alpha",
        "property stonith-watchdog-timeout=soon",
        "property maintenance-mode=true",
        "property placement-strategy=balanced\nrsc_template t systemd:t utilization cpu=2",
        "locaton l a -inf: alpha",
    ],
)
def test_a_loss_for_the_whole_cluster_comments_out_every_service(text):
    assert crm(f"{UNITS}{text}\n", NODES).left_out == ("a", "b", "c")


def test_a_cycle_is_commented_out_and_not_broken_up():
    result = crm(f"{UNITS}order o Mandatory: a b\norder p Mandatory: b a\n")
    assert (list(blocks(result)), result.left_out) == (["c"], ("a", "b"))


def test_a_group_is_split_where_one_service_would_change_its_meaning():
    disabled = "primitive d systemd:d meta target-role=Stopped\n"
    assert blocks(crm(f"primitive a systemd:a\n{VIP}{disabled}group g a vip d\n")) == {
        "g": "unit = a.service",
        "vip": "address = 192.0.2.10/24; with = g; after = g; restart_with = g",
        "d": "unit = d.service; enabled = no; with = vip; after = vip; restart_with = vip",
    }


def test_the_address_of_paf_outlasts_the_demotion():
    result = crm(
        f"{DATABASE}{VIP}colocation c inf: vip db:Promoted\n"
        "order o Mandatory: db:promote vip:start symmetrical=false\n"
        "order p Mandatory: db:demote vip:stop symmetrical=false\n"
    )
    agent = "agent = ocf:heartbeat:pgsqlms; meta = notify=true; standby = all"
    assert (blocks(result), result.verdict) == ({"db": f"{agent}; address = 192.0.2.10/24"}, Verdict.EXACT)


def test_an_agent_stays_if_a_built_in_step_would_need_a_guess():
    result = crm("primitive ip IPaddr2 params ip=192.0.2.10\nprimitive old lsb:old\n")
    assert blocks(result) == {
        "ip": "agent = ocf:heartbeat:IPaddr2 ip=192.0.2.10",
        "old": "unit = old.service; check = /etc/init.d/old status",
    }


def test_a_node_in_standby_gets_no_service():
    result = crm(UNITS, f"{NODES.replace('beta', 'beta attributes standby=on')}{UNFENCED}")
    assert blocks(result)["a"] == "unit = a.service; nodes = alpha gamma"


PROBES = """\
primitive p ocf:pacemaker:ping params host_list="192.0.2.253 192.0.2.254" multiplier=100 dampen=5s \\
    op monitor interval=2s
clone pings p
primitive e ethmonitor params interface=eth1
clone links e
"""
TIMES = "every = 2s; fall = 4"


@pytest.mark.parametrize(
    ("rule", "checks"),
    [
        (
            "-inf: not_defined pingd or pingd lte 0",
            [f"ping = 192.0.2.253 192.0.2.254; {TIMES}; if_all_fail = stop"],
        ),
        ("-inf: pingd lt 200", [f"ping = 192.0.2.{n}; {TIMES}; if_all_fail = stop" for n in (253, 254)]),
        ("pingd: defined pingd", [f"ping = 192.0.2.{n}; {TIMES}" for n in (253, 254)]),
        ("-inf: ethmonitor-eth1 ne 1", ["link = eth1; if_all_fail = stop"]),
        ("-inf: pingd gt 0", []),
    ],
)
def test_rules_about_ping_and_links_become_node_checks(rule, checks):
    found = blocks(crm(f"primitive a systemd:a\n{PROBES}location l a rule {rule}\n"))
    service = found.pop("a", None)
    assert list(found.values()) == checks
    assert service == (f"unit = a.service; node_checks = {' '.join(found)}" if checks else None)


def test_each_node_keeps_its_own_fence_levels():
    devices = "".join(
        f'primitive {name} stonith:fence_dummy params pcmk_host_list="alpha beta gamma"\n' for name in "xyz"
    )
    result = crm(
        f"{UNITS}{devices}fencing_topology alpha: x y,z beta: z x\nproperty stonith-action=off\n", NODES
    )
    found = {
        node: [[one.name for one in level] for level in levels] for node, levels in checked(result).items()
    }
    assert found == {"alpha": [["x"], ["y", "z"]], "beta": [["z"], ["x"]], "gamma": [["x"], ["y"], ["z"]]}
    assert "reboot" not in result.corosync


def pairs(tag, name, **given):
    inner = "".join(
        f'<nvpair id="{name}-{key}" name="{key.replace("__", "-")}" value={quoteattr(value)}/>\n'
        for key, value in given.items()
    )
    return f'<{tag} id="{name}-{tag}">\n{inner}</{tag}>\n'


def everything(text="plain"):
    """Return a CIB with every section, and with `text` in each place whose value reaches the output."""
    return f"""<cib epoch="1"><configuration>
<crm_config>{pairs("cluster_property_set", "o", stonith__timeout="90")}</crm_config>
<nodes>{"".join(f'<node id="{n}" uname="{name}"/>' for n, name in enumerate(NAMES, start=1))}</nodes>
<resources>
<primitive id="f" class="stonith" type="fence_dummy">
{pairs("instance_attributes", "f", pcmk_host_list="alpha beta gamma", password=text)}</primitive>
<template id="t" class="ocf" provider="heartbeat" type="Dummy">
<operations><op id="m" name="monitor" interval="5"/></operations></template>
<group id="g">
<primitive id="a" template="t">{pairs("instance_attributes", "a", state=text)}</primitive></group>
<clone id="k">{pairs("meta_attributes", "k", clone__max="2")}
<primitive id="b" class="systemd" type="b"/></clone>
</resources>
<constraints>
<rsc_location id="l" rsc="g"><rule id="r" score="-INFINITY">
<expression id="e" attribute="#uname" operation="eq" value="gamma"/></rule></rsc_location>
<rsc_colocation id="c" rsc="g" with-rsc="k" score="INFINITY"/>
<rsc_order id="s">
<resource_set id="ss"><resource_ref id="k"/><resource_ref id="g"/></resource_set></rsc_order>
</constraints>
<fencing-topology><fencing-level id="v" target-pattern=".*" index="1" devices="f"/></fencing-topology>
<rsc_defaults>{pairs("meta_attributes", "rd", resource__stickiness="1")}</rsc_defaults>
<op_defaults>{pairs("meta_attributes", "od", timeout="1min")}</op_defaults>
<alerts><alert id="mail" path="/bin/true">{pairs("instance_attributes", "mail", sender=text)}
<recipient id="to" value={quoteattr(text)}/></alert></alerts>
</configuration></cib>"""


def test_templates_defaults_and_alerts_are_converted():
    result = translate(everything(), "FILE")
    checked(result)
    times = "start = 60s; stop = 60s"
    assert blocks(result) == {
        "g": f"agent = ocf:heartbeat:Dummy state=plain; check_timeout = 60s; every = 5s; {times};"
        " nodes = alpha beta; with = k; after = k; restart_with = k",
        "k": f"unit = b.service; check_timeout = 60s; {times}; copies = 2; nodes = alpha beta gamma",
        "mail": "run = /bin/true; user = hacluster; events = node_lost node_left node_returned node_fenced"
        " service; recipient = plain; environment = sender=plain",
    }
    assert "fence_timeout: 90s" in result.corosync
    assert result.exit_status == 0


def test_an_unknown_element_or_attribute_is_named_wherever_it_stands():
    elements = len(list(pacemaker_forms.read(everything(), "FILE").walk()))
    for place in range(elements):
        for kind in ("attribute", "element", "nvpair"):
            root = pacemaker_forms.read(everything(), "FILE")
            element = list(root.walk())[place]
            if kind == "attribute":
                element.attributes["zorp"] = "1"
                element.lines["zorp"] = 999
            elif kind == "element":
                element.children.append(Element("zorp", line=999))
            elif element.tag in ("meta_attributes", "cluster_property_set"):
                element.children.append(Element("nvpair", {"name": "zorp", "value": "1"}, line=999))
            else:
                continue
            result = translate_cib(root, "FILE")
            named = [one for one in result.remarks if one.line == 999 and "zorp" in one.what]
            assert named[0].outcome is Outcome.NOT_CONVERTED, (element.tag, kind)
            assert result.exit_status == 3
            holders = [
                one
                for one in root.find("primitive", "template", "group", "constraints")
                if one.get("id") != "b"
            ]
            if any(element in one.walk() and (element is not one or kind == "element") for one in holders):
                assert "g" in result.left_out, (element.tag, kind)


def test_values_read_back_unchanged_or_are_refused():
    pieces = [
        "\n",
        "\r",
        "\x85",
        "\u2028",
        " ",
        "#",
        "{",
        "}",
        "'",
        '"',
        "\\",
        "=",
        "x=1",
        "run = /x",
        "service s {",
    ]
    draw, kept = random.Random(1), 0
    for _ in range(80):
        text = "a" + "".join(draw.choices(pieces, k=draw.randint(1, 3)))
        result = translate(everything(text), "FILE")
        root = parse(result.amf.encode(), "", Problems())
        assert not root.items
        assert {one.name for one in root.blocks} <= {"g", "k", "mail"}
        assert sum(not line.startswith("#") for line in result.corosync.splitlines()) in (0, 11)
        for block in root.blocks:
            lines = {item.key: item.value for item in block.items}
            assert len(lines) == len(block.items) == {"g": 9, "k": 6, "mail": 5}[block.name]
            if block.name == "g":
                kept += 1
                assert shlex.split(lines["agent"])[1:] == [f"state={text}"]
                assert shlex.split(re.findall("agent: (.*)", result.corosync)[0])[1] == f"password={text}"
    assert kept > 10


@pytest.mark.parametrize("old", ['id="b"', 'type="b"', 'uname="beta"', 'id="f"', 'type="Dummy"', 'id="k"'])
def test_names_cannot_add_lines(old):
    name = quoteattr("x\n}\nservice evil {\nrun = /bin/false")
    result = translate(everything().replace(old, f"{old.partition('=')[0]}={name}"), "FILE\nrun = /bin/false")
    assert not re.search(r"^[^#\n]*(/bin/false|service evil)", result.amf + result.corosync, re.M)


def test_constraints_that_expand_without_bound_are_refused():
    names = " ".join(f"r{n}" for n in range(500))
    text = "".join(f"primitive {name} systemd:x\n" for name in names.split())
    with pytest.raises(UnreadableError, match="the constraints expand to more than"):
        translate(f"{text}colocation c -inf: {names}\n", "FILE")


def test_a_set_with_too_many_pairs_is_refused():
    words = " ".join(f"p{n}=1" for n in range(1001))
    with pytest.raises(UnreadableError, match="more than 1000 settings"):
        translate(f"{UNITS}op_defaults {words}\n", "FILE")


def test_command_reports_lines_and_exits_with_3(tmp_path, capsys):
    source, fence = tmp_path / "source", tmp_path / "fence.conf"
    source.write_text(f"{NODES}{UNITS}{FENCE} password=s3cret\ncolocation x 5: a b\n")
    assert main(["config", "import", str(source)]) == 3
    out, err = capsys.readouterr()
    assert f"{source}:8: not converted: rsc_colocation x: " in err
    assert "s3cret" not in out + err

    arguments = [str(source), "--json", "--corosync", str(fence)]
    run = CliRunner().invoke(import_, arguments, standalone_mode=False)
    document = json.loads(run.stdout)
    assert (run.return_value, document["verdict"], document["left_out"]) == (3, "partial", ["a"])
    assert document["amf_conf"] == out
    assert "password=s3cret" in fence.read_text()
    assert fence.stat().st_mode & 0o077 == 0
    assert "File exists" in str(CliRunner().invoke(import_, arguments, standalone_mode=False).exception)
