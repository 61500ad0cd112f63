"""Debian's cron runs the job that locks.md and `aisctl lock run --help` print.

cron runs in private namespaces. It sees only the test's jobs, and an `aisctl` that uses the test's node.
"""

from __future__ import annotations

import shlex
import shutil
import subprocess
import textwrap
from pathlib import Path

import pytest

from aisexec_tools.testing import dev_node
from aisexec_tools.testing.nodes import TIMEOUT
from tests.drop_in import debian
from tests.harness.forking import AISCTL
from tests.harness.pages import ROOT, blocks
from tests.harness.wait import wait_until

pytestmark = [pytest.mark.tier("all"), pytest.mark.timeout(900)]
"""The timeout includes creating the Debian tree for which cron is downloaded."""

(PRINTED,) = (one.text for one in blocks([ROOT / "docs/programming/locks.md"]) if "* * *" in one.text)

# $0 is the test's directory, and $1 the directory in which aisctl is installed.
RUN_CRON = """\
set -e
cd "$0"
mount -t tmpfs none layers
mkdir layers/upper layers/work
mount -t overlay -o lowerdir=/etc,upperdir=layers/upper,workdir=layers/work none /etc
mount -t tmpfs none /run
mount -t tmpfs none /var/spool
rm -rf /etc/crontab /etc/cron.d
mkdir -p /etc/cron.d /var/spool/cron/crontabs
cp cron/etc/pam.d/cron /etc/pam.d/
install -m 644 system /etc/cron.d/nightly-report
install -m 644 without-path /etc/cron.d/without-path
install -m 600 personal /var/spool/cron/crontabs/root
mkdir layers/sbin layers/sbin-work
install aisctl layers/sbin/
mount -t overlay -o "lowerdir=$1,upperdir=layers/sbin,workdir=layers/sbin-work" none "$1"
exec cron/usr/sbin/cron -f
"""


def test_help_prints_the_manuals_lines() -> None:
    shown = subprocess.run([AISCTL, "lock", "run", "--help"], capture_output=True, text=True, check=True)
    assert textwrap.indent(PRINTED, "    ") in shown.stdout


@pytest.mark.parametrize("sbin", ["/usr/sbin", "/usr/local/sbin"], ids=["package", "make install"])
def test_cron_runs_the_job_under_its_lock(sbin: str, tmp_path: Path) -> None:
    if reason := debian.missing():
        pytest.skip(reason)
    if shutil.which("aisctl", path="/usr/local/sbin:/usr/local/bin:/usr/bin"):
        pytest.skip("cron would find this machine's own aisctl")
    (package,) = debian.downloaded("12", "fresh", "cron").glob("cron_*.deb")
    subprocess.run(["dpkg-deb", "--extract", package, tmp_path / "cron"], check=True)
    (tmp_path / "layers").mkdir()

    # The jobs run when cron starts. Each writes its fencing token, and then the exit status of aisctl.
    path, job = PRINTED.replace("0 3 * * *", "@reboot").splitlines()
    job = job.replace("/usr/local/bin/report", "printenv AISEXEC_LOCK_NUMBER")
    tables = {
        "system": f"{path}\n{job}",
        "personal": f"{path}\n{job.replace(' root ', ' ')}",
        "without-path": job,
    }
    for name, table in tables.items():
        output = tmp_path / f"{name}.out"
        ending = f" >{output}.new 2>&1; echo $? >>{output}.new; mv {output}.new {output}\n"
        (tmp_path / name).write_text(table.replace("nightly-report", name) + ending)

    with dev_node() as node:
        words = ["env", f"AISEXEC_SOCKET_DIR={node.directory}", AISCTL]
        (tmp_path / "aisctl").write_text(f'#!/bin/sh\nexec {shlex.join(words)} "$@"\n')
        namespaces = ["unshare", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc"]
        node.popen([*namespaces, "sh", "-c", RUN_CRON, tmp_path, sbin])
        wait_until(lambda: len(list(tmp_path.glob("*.out"))) == len(tables), TIMEOUT, "all jobs have ended")

    for name in ("system", "personal"):
        token, status = (tmp_path / f"{name}.out").read_text().splitlines()
        assert (token.isdigit(), status) == (True, "0")
    assert (tmp_path / "without-path.out").read_text().endswith("aisctl: not found\n127\n")
