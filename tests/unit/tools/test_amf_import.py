"""aisctl config import converts Pacemaker and keepalived configurations to a valid amf.conf."""

import re
from dataclasses import replace

import pytest

from aisexec.config.effective import effective
from aisexec.config.load import load
from aisexec.config.machine import this_machine
from aisexec_tools.aisctl.main import main
from aisexec_tools.importing.reading import SIZE_MAX

pytestmark = pytest.mark.tier("ci")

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
    mount = /dev/drbd0 /srv/pg ext4
    address = 192.0.2.10/24 eth0
    unit = postgresql@15-main.service
    check_timeout = 20s
    every = 5s
    start = 60s
    migration_threshold = 2
    with = disk-clone
    after = disk-clone
    restart_with = disk-clone
}

service disk-clone {
    agent = ocf:linbit:drbd drbd_resource=r0
    standby = all
    nodes = beta alpha
}

service web {
    agent = ocf:heartbeat:nginx
    copies = all
}
"""

KEEPALIVED = """\
! Configuration File for keepalived
global_defs {
    router_id alpha
    script_user root
    enable_script_security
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
        assert main(["config", "import", str(file)]) == status
        out, err = capsys.readouterr()
        if status:
            assert not out
            return err.replace(str(file), "FILE").removeprefix("aisctl: ").strip()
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
    assert re.search("migration-threshold[^:]*: a node that has reached it", notes(text))
    assert re.search("no-quorum-policy[^:]*: a partition without quorum always", notes(text))
    assert "agent: fence_ipmilan ip=192.0.2.102 " in text
    assert "password=..." in text
    assert "s3cret" not in text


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
    def without_line_numbers(text):
        return re.sub(r"(source:|line )\d+", "", re.sub(r"\n#   ", " ", text))

    assert without_line_numbers(run(change(source))) == without_line_numbers(run(source))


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
        ("", "FILE: the file is empty; check its name"),
        ("\ufeff \n", "FILE: the file is empty; check its name"),
        ("! Configuration File for keepalived\n# none\n", "FILE: the file has only comments; check its name"),
        ("hello\n", "FILE: this is not a Pacemaker or keepalived configuration; save one: cibadmin -Q"),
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


def test_report_for_keepalived_says_how_two_nodes_fail_over_and_start_alone(tmp_path, capsys):
    (tmp_path / "source").write_text(KEEPALIVED)
    main(["config", "import", str(tmp_path / "source")])
    report = capsys.readouterr().err
    assert "'aisctl init --takeover " in report
    assert "split brain" in report
    assert "'aisctl node confirm-off NODE'" in report


def test_too_large_a_file_is_refused(run):
    write = "export it without the status section: cibadmin -Q -o configuration"
    assert run(b" " * (SIZE_MAX + 1), status=1) == f"FILE: the file has more than 16 MiB; {write}"


def test_cluster_without_resources_gives_a_warning(run, tmp_path, capsys):
    assert "\nservice" not in run(cib(""))
    assert main(["config", "import", str(tmp_path / "source")]) == 0
    assert "The input defines no service.\n" in capsys.readouterr().err


def test_missing_file_is_reported(capsys):
    assert main(["config", "import", "/nowhere/cib.xml"]) == 1
    assert capsys.readouterr().err == "aisctl: /nowhere/cib.xml: No such file or directory\n"
