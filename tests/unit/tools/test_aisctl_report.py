"""`aisctl report` keeps what explains a problem, and no secret."""

import json
import sys
import tarfile

import pytest

from aisexec_tools.aisctl import report
from aisexec_tools.aisctl.main import main
from aisexec_tools.aisctl.redaction import Redactor

pytestmark = pytest.mark.tier("test")

COROSYNC = """\
totem {
    cluster_name: demo
    token: 3000
    key: Zq01sharedkey==
}
# the old password was Zq02
logging {
    logfile: LOG
}
nodelist {
    node {
        name: alpha
        ring0_addr: 192.0.2.1
        fence: fence_ipmilan -a 192.0.2.9 -p Zq03
    }
}
amf {
    fence: /usr/local/bin/switch-off alpha Zq04 /Zq05
    fence_device {
        agent: fence_apc ip=192.0.2.8 password='Zq06 Zq07' pasword=Zq08 community=Zq09
        node: alpha plug=1 --password Zq10
    }
}
"""

AMF = """\
service db {
    agent = ocf:heartbeat:mysql datadir=/srv/db replication_passwd=Zq11 \\
        test_passwd="Zq12 x" additional=Zq13
    nodes = alpha  # Zq14
    address = 192.0.2.10/24
    check = /usr/bin/mysqladmin -pZq15 ping
    environment = DSN=mysql://app:Zq16@db/shop X=Zq17
    stop = /bin/sh -c "PGPASSWORD=Zq18 psql"
    every = 2s
    prepare = /bin/login "Zq19
    Zq20
    password Zq21 = x
}
service web { run = /usr/bin/web --api-key Zq22 }
alert ops {
    webhook = https://hooks.example.org/services/Zq23Zq23Zq23Zq23?token=Zq24
    future_key = Zq25
}
"""

LOG = """\
alpha: db is active; the token timeout is 3000 ms
Running /usr/local/bin/switch-off alpha Zq04 /Zq05
agent said: Zq03, Zq06 Zq07, Zq08, Zq09, Zq10, xZq11x, Zq12 x, Zq13, Zq15, Zq16, Zq17, Zq18, Zq22, Zq24, Zq25
POST /services/Zq23Zq23Zq23Zq23 failed
Secrets of an earlier configuration: https://old.example.org/Zq30 password=Zq31 fence_apc -l x -p Zq32
corosync.conf:4: totem.key: Zq33 -> Zq34: needs a restart
corosync.conf:9: nodelist.node[1].fence: /bin/off Zq35 -> /bin/off Zq36: applied
"""


@pytest.mark.tier("ci", after=1)
@pytest.mark.parametrize(
    "saved", [lambda text: text, lambda text: "\ufeff" + text.replace("\n", "\r\n")], ids=["plain", "windows"]
)
def test_the_archive_has_no_secrets(saved, tmp_path, monkeypatch, capsys):
    (tmp_path / "corosync.conf").write_text(saved(COROSYNC.replace("LOG", str(tmp_path / "log"))))
    (tmp_path / "amf.conf").write_text(saved(AMF))
    (tmp_path / "log").write_text(LOG)
    monkeypatch.setenv("COROSYNC_MAIN_CONFIG_FILE", str(tmp_path / "corosync.conf"))
    commands = {
        "status.json": (sys.executable, "-c", """print('{"reason": "secret=Zq40", "n": 1}')"""),
        "check.txt": ("aisexec", "-t"),
        "other.txt": ("no-such-program",),
    }
    monkeypatch.setattr(report, "COMMANDS", commands)
    archive = tmp_path / "report.tar.gz"
    assert main(["report", str(archive), "--json"]) == 0
    assert json.loads(capsys.readouterr().out)["missing"] == ["other.txt: no-such-program is not installed"]
    assert archive.stat().st_mode & 0o777 == 0o600
    with tarfile.open(archive) as tar:
        files = {one.name.partition("/")[2]: tar.extractfile(one).read().decode() for one in tar}
    assert [line for text in files.values() for line in text.splitlines() if "Zq" in line] == []
    assert json.loads(files["status.json"]) == {"reason": "secret=***", "n": 1}
    assert files["daemon.log"].splitlines()[0] == LOG.splitlines()[0]
    assert files["corosync.conf"].splitlines()[1:4] == [
        "    cluster_name: demo",
        "    token: 3000",
        "    key: ***",
    ]
    for kept in (
        "ocf:heartbeat:mysql datadir=/srv/db replication_passwd=***",
        "= 192.0.2.10/24",
        "every = 2s",
    ):
        assert kept in files["amf.conf"]
    before = archive.read_bytes()
    assert main(["report", str(archive)]) == 64
    assert archive.read_bytes() == before


def test_a_configuration_whose_secrets_cannot_be_found_is_refused(tmp_path, monkeypatch, capsys):
    (tmp_path / "corosync.conf").write_text(COROSYNC, "utf-16")
    monkeypatch.setenv("COROSYNC_MAIN_CONFIG_FILE", str(tmp_path / "corosync.conf"))
    assert main(["report", str(tmp_path / "report.tar.gz")]) == 1
    assert "UTF-16" in capsys.readouterr().err
    assert [path.name for path in tmp_path.iterdir()] == ["corosync.conf"]


def test_a_short_password_is_hidden_only_as_a_word():
    redactor = Redactor()
    redactor.corosync_conf(b"amf {\n fence: fence_apc password=ab\n}\n")
    assert redactor.text("table ab") == "table ***"


def test_a_fence_device_keeps_the_names_of_its_nodes():
    device = "amf {\nfence_device {\nnode: alpha plug=1 alpha\nnode: Zq50 plug=2\n}\n}\n"
    nodelist = "nodelist {\nnode {\nname: alpha\n}\n}\n"
    for text in (device + nodelist, nodelist + device):
        assert "node: alpha plug=1 ***\nnode: *** plug=2\n" in Redactor().corosync_conf(text.encode())
