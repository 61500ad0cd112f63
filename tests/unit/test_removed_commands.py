"""Nothing names the commands that aisctl has replaced, except the steps of the upgrade."""

import os
import re
import subprocess

import pytest

from aisexec_tools.aisctl import manual
from tests.harness.pages import ROOT

pytestmark = pytest.mark.tier("test")

REMOVED = re.compile(rb"aisexec\\?-(amf|lck|msg|state|rehearse|kv)\b")
SHIPPED = ("aisexec", "debian", "docs", "etc", "guard", "ipc", "libais", "rpm", "tools")
BUILT = re.compile(r"__pycache__|\.so\b|/_\w+\.c$|/debian/changelog$")

PAGE = "docs/reference/older-releases.md"
LOCKED = "service job {\n    run = /usr/sbin/aisexec-lck run job -- report --password=secret\n}\n"


def test_no_message_unit_playbook_or_page_names_a_removed_command():
    paths = [path for top in SHIPPED for path in (ROOT / top).rglob("*")]
    paths += (ROOT / name for name in ("README.md", "CONTRIBUTING.md", "Makefile", "setup.cfg"))
    sources = (path for path in paths if path.is_file() and not BUILT.search(str(path.relative_to(ROOT))))
    naming = {str(path.relative_to(ROOT)) for path in sources if REMOVED.search(path.read_bytes())}
    # cron_record.py has the name of a checkpoint, which nodes must agree on.
    assert naming == {PAGE, "ipc/cron_record.py"}


def test_table_shows_yes_for_each_replacement_that_asks():
    rows = re.findall(r"^\| `aisexec-.* \| (.*) \|$", (ROOT / PAGE).read_text(), re.M)
    spans = [span.split() for row in rows for span in re.findall("`([^`]+)`", row) if span != "--yes"]
    asking = {
        context.info_name
        for context in manual.commands()
        if any("--yes" in parameter.opts for parameter in context.command.params)
    }
    assert len(spans) > 30
    assert [span for span in spans if bool(asking & set(span)) != ("--yes" in span)] == []


def upgrade(root, files, old="1.13.0+deb12"):
    """Run the package's check on a machine that has these files, and no daemon."""
    for name, text in {**files, "bin/aisctl": "#!/bin/sh", "bin/corosync-cmapctl": "#!/bin/sh"}.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_text(text)
        (root / name).chmod(0o755)
    command = ["/bin/sh", ROOT / "debian" / "aisexec.preinst", "upgrade", old]
    env = {"PATH": f"{root}/bin:{os.defpath}", "DPKG_ROOT": str(root)}
    done = subprocess.run(command, env=env, input="", capture_output=True, text=True, check=False)
    return done.returncode, done.stderr.replace(str(root), "")


@pytest.mark.parametrize(
    ("path", "default"),
    [
        ("etc/corosync/amf.conf", '#COROSYNC_MAIN_CONFIG_FILE="/srv/corosync.conf"'),
        ("etc/ais/amf.conf", ""),
        ("srv/amf.conf", 'COROSYNC_MAIN_CONFIG_FILE="/srv/corosync.conf"'),
        ("srv/amf.conf", 'AISEXEC_OPTIONS="-p -c /srv/corosync.conf"'),
        ("srv/services", "COROSYNC_AMF_CONFIG_FILE=/srv/services"),
    ],
)
def test_package_refuses_while_amf_conf_names_a_removed_command(tmp_path, path, default):
    status, said = upgrade(tmp_path, {"srv/amf.conf": "", path: LOCKED, "etc/default/aisexec": default})
    assert status == 1
    assert f"/{path}:2: aisexec-lck\n" in said
    assert "secret" not in said


@pytest.mark.parametrize(
    ("line", "status"),
    [
        ("check = aisexec-state", 1),
        ("run = sh -c 'echo # a; aisexec-msg list'", 1),
        ("run = /bin/a#b; aisexec-amf;", 1),
        ("# run = aisexec-lck run job -- report", 0),
        ("run = aisctl lock run job -- report  # was aisexec-lck", 0),
        ("run = /var/lib/aisexec-state/report", 0),
        ("unit = aisexec-lck.service", 0),
        ("run = aisexec-statements", 0),
        ("run = our-aisexec-lck", 0),
        ("#aisexec-lck", 0),
    ],
)
def test_package_refuses_only_for_a_command(tmp_path, line, status):
    assert upgrade(tmp_path, {"etc/corosync/amf.conf": f"{line}\n"})[0] == status


def test_package_lists_the_cron_jobs_and_continues(tmp_path):
    places = "etc/crontab", "etc/cron.d/a", "etc/cron.daily/b", "var/spool/cron/crontabs/root"
    status, said = upgrade(tmp_path, dict.fromkeys(places, "#!/bin/sh\naisexec-state backup /srv/state\n"))
    assert status == 0
    assert [place for place in places if f"    /{place}:2: aisexec-state\n" not in said] == []


def test_later_upgrades_leave_the_names_to_the_administrator(tmp_path):
    assert upgrade(tmp_path, {"etc/corosync/amf.conf": LOCKED}, old="2.0.0+deb12") == (0, "")
