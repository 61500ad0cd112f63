"""aisexec-amf import converts Pacemaker and keepalived configurations to a valid amf.conf."""

import re
from dataclasses import replace

import pytest

from aisexec.config import effective, load, this_machine
from tools.amf.command import main
from tools.amf.importing.reading import SIZE_MAX

NODE = """\
    node {{
        nodeid: {0}
        name: {1}
        ring0_addr: 192.0.2.{0}
    }}
"""
COROSYNC = (
    "totem {\n    version: 2\n    cluster_name: demo\n}\nquorum {\n    provider: corosync_votequorum\n}\n"
    f"nodelist {{\n{NODE.format(1, 'alpha')}{NODE.format(2, 'beta')}}}\n"
)


def cib(resources, constraints="", properties=""):
    return f"""<?xml version="1.0" ?>
<cib crm_feature_set="3.16.1" validate-with="pacemaker-3.9" epoch="11" num_updates="3" admin_epoch="0">
  <configuration>
    <crm_config><cluster_property_set id="o">{properties}</cluster_property_set></crm_config>
    <nodes><node id="1" uname="alpha"/><node id="2" uname="beta"/></nodes>
    <resources>{resources}</resources>
    <constraints>{constraints}</constraints>
  </configuration>
  <status><node_state id="1"><lrm id="1"><lrm_resources/></lrm></node_state></status>
</cib>
"""


def primitive(name, agent, inside="", **params):
    *words, kind = agent.split(":")
    words = " ".join(f'{key}="{word}"' for key, word in zip(("class", "provider"), words, strict=False))
    pairs = "".join(
        f'<nvpair id="{name}-{key}" name="{key}" value="{value}"/>' for key, value in params.items()
    )
    return (
        f'<primitive id="{name}" {words} type="{kind}">'
        f'<instance_attributes id="{name}-a">{pairs}</instance_attributes>{inside}</primitive>'
    )


def nvpair(name, value):
    return f'<nvpair id="{name}-x" name="{name}" value="{value}"/>'


XML = cib(
    primitive("fence-a", "stonith:fence_ipmilan", ip="192.0.2.101", username="admin", password="s3cret",
              pcmk_host_list="alpha")
    + primitive("fence-b", "stonith:fence_ipmilan", ip="192.0.2.102", username="admin", password="s3cret",
                pcmk_host_list="beta")
    + '<master id="disk-clone">' + primitive("disk", "ocf:linbit:drbd", drbd_resource="r0") + "</master>"
    + '<group id="db"><meta_attributes id="m">' + nvpair("migration-threshold", 2) + "</meta_attributes>"
    + primitive("fs", "ocf:heartbeat:Filesystem", device="/dev/drbd0", directory="/srv/pg", fstype="ext4")
    + primitive("ip", "ocf:heartbeat:IPaddr2", ip="192.0.2.10", cidr_netmask="24", nic="eth0")
    + primitive("pg", "systemd:postgresql@15-main",
                '<operations><op id="s" name="start" interval="0s" timeout="60s"/>'
                '<op id="m" name="monitor" interval="5s" timeout="20s"/></operations>')
    + '</group><clone id="web">' + primitive("nginx", "ocf:heartbeat:nginx") + "</clone>",
    '<rsc_colocation id="c" rsc="db" with-rsc="disk-clone" with-rsc-role="Master" score="INFINITY"/>'
    '<rsc_order id="o" first="disk-clone" first-action="promote" then="db" then-action="start"/>'
    '<rsc_location id="l" rsc="db" node="beta" score="100"/>',
    nvpair("no-quorum-policy", "ignore"),
)  # fmt: skip

CRM = r"""
node 1: alpha
node 2: beta
primitive disk ocf:linbit:drbd \
        params drbd_resource=r0
primitive fence-a stonith:fence_ipmilan \
        params ip=192.0.2.101 username=admin password=s3cret pcmk_host_list=alpha
primitive fence-b stonith:fence_ipmilan \
        params ip=192.0.2.102 username=admin password=s3cret pcmk_host_list=beta
primitive fs Filesystem \
        params device="/dev/drbd0" directory="/srv/pg" fstype=ext4
primitive ip IPaddr2 \
        params ip=192.0.2.10 cidr_netmask=24 nic=eth0
primitive nginx nginx
primitive pg systemd:postgresql@15-main \
        op start interval=0s timeout=60s \
        op monitor interval=5s timeout=20s
group db fs ip pg \
        meta migration-threshold=2
ms disk-clone disk
clone web nginx
location l db 100: beta
colocation c inf: db disk-clone:Master
order o Mandatory: disk-clone:promote db:start
property cib-bootstrap-options: \
        no-quorum-policy=ignore
"""

PCS = """\
Cluster Name: demo
Corosync Nodes:
 alpha beta
Pacemaker Nodes:
 alpha beta

Resources:
  Clone: disk-clone
    Meta Attributes: disk-clone-meta_attributes
      promotable=true
    Resource: disk (class=ocf provider=linbit type=drbd)
      Attributes: disk-instance_attributes
        drbd_resource=r0
  Group: db
    Meta Attributes: db-meta_attributes
      migration-threshold=2
    Resource: fs (class=ocf provider=heartbeat type=Filesystem)
      Attributes: fs-instance_attributes
        device=/dev/drbd0
        directory=/srv/pg
        fstype=ext4
    Resource: ip (class=ocf provider=heartbeat type=IPaddr2)
      Attributes: ip-instance_attributes
        cidr_netmask=24
        ip=192.0.2.10
        nic=eth0
    Resource: pg (class=systemd type=postgresql@15-main)
      Operations:
        monitor: pg-monitor-interval-5s
          interval=5s timeout=20s
        start: pg-start-interval-0s
          interval=0s timeout=60s
  Clone: web
    Resource: nginx (class=ocf provider=heartbeat type=nginx)

Stonith Devices:
  Resource: fence-a (class=stonith type=fence_ipmilan)
    Attributes: fence-a-instance_attributes
      ip=192.0.2.101
      username=admin
      password=s3cret
      pcmk_host_list=alpha
  Resource: fence-b (class=stonith type=fence_ipmilan)
    Attributes: fence-b-instance_attributes
      ip=192.0.2.102
      username=admin
      password=s3cret
      pcmk_host_list=beta

Location Constraints:
  resource 'db' prefers node 'beta' with score 100 (id: l)
Colocation Constraints:
  Started resource 'db' with Promoted resource 'disk-clone' (id: c)
    score=INFINITY
Order Constraints:
  promote resource 'disk-clone' then start resource 'db' (id: o)

Cluster Properties: cib-bootstrap-options
  cluster-infrastructure=corosync
  no-quorum-policy=ignore
"""

OLD_PCS = """\
Corosync Nodes:
 alpha beta
Resources:
 Master: disk-clone
  Resource: disk (class=ocf provider=linbit type=drbd)
   Attributes: drbd_resource=r0
 Group: db
  Meta Attrs: migration-threshold=2
  Resource: fs (class=ocf provider=heartbeat type=Filesystem)
   Attributes: device=/dev/drbd0 directory=/srv/pg fstype=ext4
  Resource: ip (class=ocf provider=heartbeat type=IPaddr2)
   Attributes: cidr_netmask=24 ip=192.0.2.10 nic=eth0
  Resource: pg (class=systemd type=postgresql@15-main)
   Operations: monitor interval=5s timeout=20s (pg-monitor-interval-5s)
               start interval=0s timeout=60s (pg-start-interval-0s)
 Clone: web
  Resource: nginx (class=ocf provider=heartbeat type=nginx)

Stonith Devices:
 Resource: fence-a (class=stonith type=fence_ipmilan)
  Attributes: ip=192.0.2.101 username=admin password=s3cret pcmk_host_list=alpha
 Resource: fence-b (class=stonith type=fence_ipmilan)
  Attributes: ip=192.0.2.102 username=admin password=s3cret pcmk_host_list=beta
Fencing Levels:

Location Constraints:
  Resource: db
    Enabled on: beta (score:100) (id:l)
Ordering Constraints:
  promote disk-clone then start db (kind:Mandatory) (id:o)
Colocation Constraints:
  db with disk-clone (score:INFINITY) (rsc-role:Started) (with-rsc-role:Master) (id:c)
Ticket Constraints:

Cluster Properties:
 no-quorum-policy: ignore
"""

SERVICES = """\
service db {
    # disk-clone was a separate, colocated resource
    # start DRBD itself on its nodes with systemctl enable drbd; DRBD 9 does not need this step
    unit = drbd-promote@r0.service
    mount = /dev/drbd0 /srv/pg ext4
    address = 192.0.2.10/24 eth0
    unit = postgresql@15-main.service
    start = 60s
    every = 5s
    nodes = beta alpha
}

service web {
    # replaces ocf:heartbeat:nginx with the package's unit; check the unit name
    unit = nginx.service
    copies = all
}
"""

KEEPALIVED = """\
! Configuration File for keepalived
global_defs {
    notification_email {
        root@example.com
    }
}
vrrp_script chk_haproxy {
    script "/usr/bin/killall -0 haproxy"   # cheaper than pidof
    interval 2
    weight 2
}
vrrp_instance VI_1 {
    state MASTER
    interface eth0
    virtual_router_id 51
    priority 101
    virtual_ipaddress {
        192.0.2.10/24 dev eth0 label eth0:0
        192.0.2.11
    }
    track_script { chk_haproxy }
    notify_master "/etc/keepalived/master.sh"
}
"""


@pytest.fixture
def run(tmp_path, capsys, monkeypatch):
    """Return a function that imports a source, checks the result as `aisexec -t` does, and returns the
    output.
    """
    (tmp_path / "corosync.conf").write_text(COROSYNC)

    def run(source, status=0):
        file = tmp_path / "source"
        file.write_bytes(source if isinstance(source, bytes) else source.encode())
        assert main(["import", str(file)]) == status
        out, err = capsys.readouterr()
        if status:
            assert not out
            return err.replace(str(file), "FILE").removeprefix("aisexec-amf: ").strip()
        target = tmp_path / "amf.conf"
        target.write_text(out)
        main_file = str(tmp_path / "corosync.conf")
        loaded = load(main_file, {"COROSYNC_AMF_CONFIG_FILE": str(target)})
        effective(loaded, replace(this_machine(()), hostname="alpha"))
        assert not [str(one) for one in loaded.problems.errors if one.where.file == str(target)]
        return out

    return run


def services(text):
    """Return the service blocks of the output, without the header comments."""
    return text[re.search("^(# NOT|(# )?service)", text, re.M).start() :]


def notes(text):
    """Return the header comments of the output, with wrapped lines joined."""
    return text.partition("\n\n")[0].replace("\n#   ", " ")


@pytest.mark.parametrize("source", [XML, CRM, PCS, OLD_PCS], ids=["cib", "crmsh", "pcs", "old pcs"])
def test_all_pacemaker_formats_give_the_same_services(run, source):
    text = run(source)
    assert sorted(services(text).strip().split("\n\n")) == SERVICES.strip().split("\n\n")
    assert "migration-threshold=2: a failed step is restarted" in notes(text)
    assert "no-quorum-policy=ignore" in notes(text)
    assert "fence: fence_ipmilan username=admin password=PASSWORD" in text
    assert "s3cret" not in text
    assert re.search("name: beta\n# +fence: ip=192.0.2.102\n", text)


def test_keepalived_instance_becomes_a_service(run):
    text = run(KEEPALIVED)
    assert (
        services(text)
        == """\
service VI_1 {
    # this node had state MASTER, priority 101; use nodes = ... to list nodes by preference
    # chk_haproxy changed the priority by 2; now the address moves to a node where the check succeeds
    # notify_master /etc/keepalived/master.sh: to run something with the address, add a step: unit =
    # NAME.service
    address = 192.0.2.10/24 192.0.2.11/32 eth0
    check = /usr/bin/killall -0 haproxy
    every = 2s
}
"""
    )


def test_tracked_process_becomes_a_pgrep_check(run):
    process = 'vrrp_track_process web {\n    process "/usr/sbin/nginx"\n}\n'
    text = run(process + KEEPALIVED.replace("track_script { chk_haproxy }", "track_process {\nweb\n}"))
    assert "    check = /usr/bin/pgrep -x nginx\n    every = 1s\n" in text


@pytest.mark.parametrize(
    "change",
    [
        lambda text: b"\xef\xbb\xbf" + text.encode(),
        lambda text: text.encode("utf-16"),
        lambda text: text.encode("utf-16-be"),
        lambda text: text.replace("\n", "\r\n").encode(),
        lambda text: text.replace("\n", "\r").encode(),
        lambda text: b"\n\n" + text.encode(),
    ],
    ids=["mark", "utf-16", "utf-16 without mark", "Windows", "old Mac", "empty lines above"],
)
@pytest.mark.parametrize(
    "source", [XML.partition("\n")[2], CRM, PCS, KEEPALIVED], ids=["cib", "crmsh", "pcs", "keepalived"]
)
def test_encodings_and_line_endings_do_not_change_the_result(run, source, change):
    assert run(change(source)) == run(source)


@pytest.mark.parametrize("source", [CRM, PCS, KEEPALIVED], ids=["crmsh", "pcs", "keepalived"])
def test_no_break_spaces_are_read_as_spaces(run, source):
    assert run(source.replace(" ", "\xa0")) == run(source)


def test_declared_xml_encoding_is_used(run):
    resource = primitive("café", "systemd:café")
    text = cib(resource).replace('"1.0"', '"1.0" encoding="ISO-8859-1"')
    assert "unit = café.service" in run(text.encode("latin-1"))


def test_comment_in_another_encoding_is_ignored(run):
    text = KEEPALIVED.replace("cheaper", "größer").encode("latin-1")
    assert services(run(text)) == services(run(KEEPALIVED))


ENTITIES = '<!DOCTYPE cib [<!ENTITY a "{}"><!ENTITY b "&a;&a;&a;">]>\n<cib><configuration><resources>&b;'
EXTERNAL = '<!DOCTYPE cib [<!ENTITY a SYSTEM "/etc/hostname">]>\n<cib>&a;</cib>'


@pytest.mark.parametrize(
    ("source", "message"),
    [
        (XML.replace("</group>", ""), "FILE:6: invalid XML: mismatched tag; save it again"),
        (ENTITIES,
         "FILE:1: unexpected document type declaration: a CIB has none, and entities are not read;"
         " remove it"),
        (EXTERNAL, "FILE:1: unexpected document type declaration"),
        ("<cib>" + "<a>" * 1000, "FILE:1: elements are nested deeper than 64"),
        ("Resources:\n" + "".join(f"{' ' * n}x\n" for n in range(999)), "FILE:66: lines are indented"),
        ("<html></html>", "FILE:1: <html> is not a CIB; save one: cibadmin -Q > cib.xml"),
        ("<crm_mon><resources><resource id='a'/></resources></crm_mon>", "FILE:1: <crm_mon> is not a CIB"),
        ("<status></status>", "FILE:1: <status> is not a CIB"),
        ("", "FILE: the file is empty"),
        ("hello\n", "FILE: this is not a Pacemaker or keepalived configuration; save one: cibadmin -Q"),
        ("node alpha\ngroup web nginx\n", "FILE: there is no primitive 'nginx'"),
        ("node alpha\nprimitive\n", "FILE:2: 'primitive' is not complete"),
        ('node alpha\nprimitive a b params c="d\n', "FILE:2: no closing quotation; close the quotes"),
        (KEEPALIVED + "}\n", "FILE:24: unexpected '}'"),
        (KEEPALIVED.rstrip("}\n"), "FILE:12: block 'vrrp_instance' is not closed"),
        ("vrrp_instance VI_1 {\n  priority {{ prio }}\n}\n", "FILE:2: this is a template"),
        (CRM.replace("eth0", "eth\xe9").encode("latin-1"), "FILE:13: byte 0xe9 is not UTF-8; save the file"),
    ],
)  # fmt: skip
def test_invalid_file_is_refused_with_its_line(run, source, message):
    assert run(source, status=1).startswith(message)


def test_too_large_a_file_is_refused(run):
    write = "export it without the status section: cibadmin -Q -o configuration"
    assert run(b" " * (SIZE_MAX + 1), status=1) == f"FILE: the file has more than 16 MiB; {write}"


def test_cluster_without_resources_gives_a_warning(run, tmp_path, capsys):
    assert "service" not in run(cib("")).replace("services", "")
    assert main(["import", str(tmp_path / "source")]) == 0
    assert capsys.readouterr().err.endswith("source: no resource could be converted to a service\n")


def test_missing_file_is_reported(capsys):
    assert main(["import", "/nowhere/cib.xml"]) == 1
    assert capsys.readouterr().err == "aisexec-amf: /nowhere/cib.xml: No such file or directory\n"


def test_colocated_and_ordered_resources_become_one_service(run):
    text = run(cib(
        primitive("ip", "ocf:heartbeat:IPaddr2", ip="192.0.2.10", cidr_netmask="255.255.255.0")
        + primitive("site", "systemd:apache2") + primitive("other", "systemd:other"),
        '<rsc_colocation id="c" rsc="site" with-rsc="ip" score="INFINITY"/>'
        '<rsc_order id="o" first="ip" then="site"/>'
        '<rsc_colocation id="d" rsc="other" with-rsc="site" score="INFINITY"/>',
    ))  # fmt: skip
    assert (
        services(text)
        == """\
service site {
    # ip was a separate, colocated resource
    address = 192.0.2.10/24
    unit = apache2.service
}

service other {
    unit = other.service
    with = site
}
"""
    )


def test_hundreds_of_constrained_resources_are_converted(run):
    numbers = range(300)
    text = run(cib(
        "".join(primitive(f"ip{n}", "ocf:heartbeat:IPaddr2", ip=f"10.{n // 200}.{n % 200}.1", cidr_netmask=8)
                + primitive(f"s{n}", f"systemd:s{n}") for n in numbers),
        "".join(f'<rsc_colocation id="c{n}" rsc="s{n}" with-rsc="ip{n}" score="INFINITY"/>'
                f'<rsc_order id="o{n}" first="ip{n}" then="s{n}"/>' for n in numbers),
    ))  # fmt: skip
    assert (
        len(re.findall("^service s", text, re.M)) == len(re.findall("^service", text, re.M)) == len(numbers)
    )


def test_crmsh_location_constraints_become_node_lists(run):
    primitives = (
        "node 1: alpha\nnode 2: beta\nprimitive a systemd:a\nprimitive b systemd:b\nprimitive c systemd:c\n"
    )
    text = run(
        f"{primitives}location l1 a rule $role=master 10: #uname eq beta\n"
        "location l2 { b c } resource-discovery=exclusive -inf: alpha\n"
        "location l3 a rule -inf: not_defined pingd or pingd lte 0\n"
    )
    assert re.findall("nodes = .*", services(text)) == ["nodes = beta alpha", "nodes = beta", "nodes = beta"]
    assert "# - location rule: a rule -inf: not_defined pingd" in notes(text)


def members(names, inside=""):
    references = "".join(f'<resource_ref id="{name}"/>' for name in names)
    return f"<resource_set {inside}>{references}</resource_set>"


CIB_SETS = cib(
    "".join(primitive(name, f"systemd:{name}") for name in "abcd"),
    f"""<rsc_colocation id="x">{members("ab")}{members("cd", 'sequential="false"')}</rsc_colocation>
    <rsc_order id="y">{members("dc")}</rsc_order>""",
)
CRM_SETS = "".join(f"primitive {name} systemd:{name}\n" for name in "abcd") + (
    "colocation x inf: a b ( c d )\norder y Mandatory: d c\n"
)
PCS_SETS = "Resources:\n" + "".join(f" Resource: {name} (class=systemd type={name})\n" for name in "abcd")
NEW_PCS_SETS = f"""\
{PCS_SETS}
Colocation Set Constraints:
  Set Constraint:
    score=INFINITY
    Resource Set:
      Resources: 'a', 'b'
    Resource Set:
      Resources: 'c', 'd'
      sequential=0
Order Set Constraints:
  Set Constraint:
    Resource Set:
      Resources: 'd', 'c'
"""
OLD_PCS_SETS = f"""\
{PCS_SETS}
Ordering Constraints:
  Resource Sets:
    set d c (id:y1) (id:y)
Colocation Constraints:
  Resource Sets:
    set a b (id:x1) set c d sequential=false (id:x2) setoptions score=INFINITY (id:x)
"""


@pytest.mark.parametrize(
    "source", [CIB_SETS, CRM_SETS, NEW_PCS_SETS, OLD_PCS_SETS], ids=["cib", "crmsh", "pcs", "old pcs"]
)
def test_resource_sets_are_expanded(run, source):
    assert re.findall("(?:service|with|after) .*", services(run(source))) == [
        "service a {", "with = c d", "service b {", "with = a c d", "service c {", "after = d", "service d {",
    ]  # fmt: skip


def test_preferred_node_is_written_even_if_it_is_listed_first(run):
    """The nodelist of corosync.conf may have another order."""
    text = run(cib(primitive("a", "systemd:a"), '<rsc_location id="l" rsc="a" node="alpha" score="50"/>'))
    assert "    nodes = alpha beta\n" in text


def test_optional_constraints_become_comments(run):
    text = run(cib(
        primitive("a", "systemd:a") + primitive("b", "systemd:b"),
        '<rsc_colocation id="c" rsc="a" with-rsc="b" score="-INFINITY"/>'
        '<rsc_colocation id="d" rsc="a" with-rsc="b" score="50"/>'
        '<rsc_order id="o" first="a" then="b" kind="Optional"/>'
        '<rsc_location id="l" rsc="b" node="alpha" score="-INFINITY"/>',
    ))  # fmt: skip
    assert (
        services(text)
        == "service a {\n    unit = a.service\n}\n\nservice b {\n    unit = b.service\n    nodes = beta\n}\n"
    )
    for note in (
        "a and b were kept on different nodes; give them different first nodes in 'nodes'",
        "a and b preferred the same node (score 50); only mandatory colocation ('with') is supported",
        "b was started after a if both were starting (optional); only mandatory ordering ('after') is"
        " supported",
    ):
        assert f"# - {note}" in notes(text)


def test_optional_colocation_with_a_primary_becomes_mandatory(run):
    """SAP HANA guides use a finite score for this colocation."""
    promotable = f'<master id="db">{primitive("d", "ocf:heartbeat:Stateful")}</master>'
    wish = '<rsc_colocation id="c" rsc="a" with-rsc="db" with-rsc-role="Master" score="2000"/>'
    text = run(cib(primitive("a", "systemd:a") + promotable, wish))
    assert "with = db" in services(text)


def test_merged_service_is_not_named_after_its_address(run):
    values = f'{nvpair("ip", "192.0.2.10")}{nvpair("cidr_netmask", "24")}'
    address = f'<instance_attributes id="i">{values}</instance_attributes>'
    both = primitive("ip", "ocf:heartbeat:IPaddr2", address) + primitive("db", "systemd:db")
    together = '<rsc_colocation id="c" rsc="ip" with-rsc="db" score="INFINITY"/>'
    text = run(cib(both, f'{together}<rsc_order id="o" first="db" then="ip"/>'))
    assert services(text).startswith("service db {")
    assert "# ip was a separate, colocated resource" in text


def test_uncleared_ban_does_not_exclude_a_node(run):
    left = '<rsc_location id="cli-ban-a-on-alpha" rsc="a" node="alpha" score="-INFINITY"/>'
    text = run(cib(primitive("a", "systemd:a"), left))
    assert "nodes =" not in text
    assert "alpha: ignored an uncleared move or ban" in text


def test_stopped_resource_and_its_dependants_are_commented_out(run):
    stopped = f'<meta_attributes id="m">{nvpair("target-role", "Stopped")}</meta_attributes>'
    text = run(cib(
        primitive("a", "systemd:a", stopped) + primitive("b", "systemd:b"),
        '<rsc_colocation id="c" rsc="b" with-rsc="a" score="INFINITY"/>',
    ))  # fmt: skip
    assert services(text).splitlines() == [
        "# NOT CONVERTED: it was disabled (target-role=Stopped)",
        "# service a {",
        "#     unit = a.service",
        "# }",
        "",
        "# NOT CONVERTED: it is colocated with a, which was not converted",
        "# service b {",
        "#     unit = b.service",
        "#     with = a",
        "# }",
    ]


def test_promotable_database_is_merged_with_its_address(run):
    text = run(cib(
        '<clone id="db"><meta_attributes id="m"><nvpair id="n" name="promotable" value="true"/>'
        f'</meta_attributes>{primitive("pg", "ocf:heartbeat:pgsql", rep_mode="sync")}</clone>'
        + primitive("ip", "ocf:heartbeat:IPaddr2", ip="192.0.2.10", cidr_netmask="24"),
        '<rsc_colocation id="c" rsc="ip" with-rsc="db" with-rsc-role="Promoted" score="INFINITY"/>'
        '<rsc_order id="o" first="db" first-action="promote" then="ip" then-action="start"/>',
    ))  # fmt: skip
    assert services(text).splitlines()[-6:] == [
        "    # ip was a separate, colocated resource",
        "    # add 'prepare' so that an old primary rejoins automatically; see postgresql.md",
        "    agent = ocf:heartbeat:pgsql rep_mode=sync",
        "    standby = all",
        "    address = 192.0.2.10/24",
        "}",
    ]


def test_multi_primary_resource_is_promoted_on_all_nodes(run):
    meta = '<meta_attributes id="m"><nvpair id="n" name="master-max" value="2"/></meta_attributes>'
    text = run(cib(f'<master id="state">{meta}{primitive("s", "ocf:pacemaker:Stateful")}</master>'))
    assert services(text).splitlines() == [
        "service state {",
        "    agent = ocf:pacemaker:Stateful",
        "    promoted = all",
        "}",
    ]


def test_address_of_a_multi_primary_resource_stays_a_separate_service(run):
    meta = '<meta_attributes id="m"><nvpair id="n" name="promoted-max" value="3"/></meta_attributes>'
    text = run(cib(
        f'<master id="db">{meta}{primitive("g", "ocf:heartbeat:galera", wsrep_cluster_address="gcomm://a")}'
        "</master>" + primitive("ip", "ocf:heartbeat:IPaddr2", ip="192.0.2.10", cidr_netmask="24"),
        '<rsc_colocation id="c" rsc="ip" with-rsc="db" with-rsc-role="Promoted" score="INFINITY"/>'
        '<rsc_order id="o" first="db" first-action="promote" then="ip" then-action="start"/>',
    ))  # fmt: skip
    assert services(text).splitlines() == [
        "service db {",
        "    agent = ocf:heartbeat:galera wsrep_cluster_address=gcomm://a",
        "    promoted = all",
        "}",
        "",
        "service ip {",
        "    address = 192.0.2.10/24",
        "    with = db",
        "    after = db",
        "}",
    ]


def test_constraint_on_a_tag_applies_to_its_resources(run):
    tags = '<tags><tag id="both"><obj_ref id="a"/><obj_ref id="b"/></tag></tags></configuration>'
    programs = "".join(primitive(name, f"systemd:{name}") for name in "abc")
    text = cib(programs, '<rsc_order id="o" first="c" then="both"/>').replace("</configuration>", tags)
    text = run(text)
    assert services(text).count("after = c") == 2


def test_invalid_results_are_commented_out_with_the_reason(run):
    text = run(cib(
        primitive("a", "ocf:heartbeat:IPaddr2", ip="192.0.2.10", cidr_netmask="24")
        + primitive("b", "ocf:heartbeat:IPaddr2", ip="192.0.2.10", cidr_netmask="24")
        + primitive("c", "systemd:c") + primitive("d", "systemd:d"),
        '<rsc_order id="o" first="c" then="d"/><rsc_order id="p" first="d" then="c"/>',
    ))  # fmt: skip
    refused = "192.0.2.10 is already used; give each service its own address"
    assert f"# NOT CONVERTED: {refused}\n# service b {{" in text
    assert (
        "# dropped after = d: after = d forms a cycle: c -> d -> c; remove one of these lines"
        in text
    )


def test_other_agents_are_kept_as_agent_steps(run):
    text = run(cib(
        primitive("vg", "ocf:heartbeat:LVM-activate", vgname="data", vg_access_mode="system_id")
        + primitive("fs", "ocf:heartbeat:Filesystem", device="/dev/x", directory="/my files", fstype="xfs")
        + primitive("db", "ocf:heartbeat:mysql", datadir="/srv/db", test_passwd="x"),
    ))  # fmt: skip
    assert "# - this file contains passwords; make it readable only by root (db)" in notes(text)
    assert re.findall(".*=.*", services(text)) == [
        "    agent = ocf:heartbeat:LVM-activate vgname=data vg_access_mode=system_id",
        "    agent = ocf:heartbeat:Filesystem device=/dev/x directory='/my files' fstype=xfs",
        "    agent = ocf:heartbeat:mysql datadir=/srv/db test_passwd=x",
    ]


HOSTILE = "a&#10;}&#10;service x { run = /bin/false # &quot; ' = ${b}"


def test_names_and_values_cannot_inject_lines_or_blocks(run):
    text = run(cib(
        f'<primitive id="{HOSTILE}" class="systemd" type="x"/>'
        + primitive("y", "ocf:heartbeat:anything", binfile="/bin/true", cmdline_options=HOSTILE),
        properties=nvpair("some-option", HOSTILE),
    ))  # fmt: skip
    blocks = [line for line in text.splitlines() if re.match("service", line)]
    assert len(blocks) <= 2
    assert not [line for line in text.splitlines() if line.lstrip().startswith("run = /bin/false")]


def test_invalid_service_names_are_replaced(run):
    text = run(KEEPALIVED.replace("VI_1", '"web, front=1"'))
    assert (
        "service web-front-1 {\n    # renamed from web, front=1, which is not a valid service name\n" in text
    )
    assert "service alpha-service {" in run(cib(primitive("alpha", "systemd:a")))
