"""ocf:aisexec:dlm and dlm_stonith with real daemons. Stand-ins replace dlm_controld and the kernel."""

from __future__ import annotations

import os
import shutil
import sys
import time

import pytest

from tests.conftest import need
from tests.harness.cluster import Cluster
from tests.harness.config_file import Settings
from tests.harness.power import lose_power
from tests.harness.shared.cluster.web_cluster import TIMEOUT
from tests.harness.shared.unit.dlm_controld import CONTROLD, STATUS
from tests.harness.wait import wait_until

pytestmark = pytest.mark.tier("ci")

SERVICE = "service locking {\ncopies = all\nagent = ocf:aisexec:dlm\n}\n"


def test_agent_starts_and_stops_dlm_and_waits_for_the_clusters_fence(tmp_path, monkeypatch):
    need("aa")
    (tools := tmp_path / "bin").mkdir()
    controld = CONTROLD.format(python=os.path.realpath(sys.executable), place="/run/dlm_controld")
    scripts = {
        "controld": controld.replace("/pid", "/dlm_controld.pid"),
        "dlm_controld": "#!/bin/sh\nmkdir -p /run/dlm_controld\nexport -p >/run/inherited\nexec controld\n",
        "dlm_tool": f"#!/bin/sh\necho '{STATUS.format('', 'M')}'\n",
        "modprobe": "#!/bin/sh\n",
        "mount": f'#!/bin/sh\n[ "$2" = configfs ] || exec {shutil.which("mount")} "$@"\n',
        "power-off": f'#!/bin/sh\n[ -e {tmp_path}/works ] && echo "$1" >>{tmp_path}/fenced\n',
    }
    for name, script in scripts.items():
        (tools / name).write_text(script)
        (tools / name).chmod(0o755)
    monkeypatch.setenv("PATH", f"{tools}:{os.environ['PATH']}")
    fence = f"amf {{\nfence: {tools}/power-off\n}}\n"
    with Cluster("aa", tmp_path, Settings(quorum={"two_node": 1}, extra=fence)) as cluster:
        first, second = cluster[1], cluster[2]
        for node in (first, second):
            (node.directory / "amf.conf").write_text(SERVICE)
        cluster.start()
        for name in ("node1", "node2"):
            wait_until(lambda name=name: f"locking on {name}: active" in first.log.text(0), TIMEOUT, name)

        lose_power(cluster, second)
        request = f"printf 'node=2\\nfail_time={int(time.time())}\\n'"
        wait_until(lambda: "Fencing node2 failed" in first.log.text(0), TIMEOUT, "fencing fails")
        agent = first.popen(["sh", "-c", f". {first.run_dir}/inherited; {request} | dlm_stonith"])
        wait_until(lambda: "DLM recovery is waiting" in first.log.text(0), TIMEOUT, "the agent asks")
        assert agent.poll() is None
        (tmp_path / "works").touch()
        assert agent.wait(TIMEOUT) == 0
        assert (tmp_path / "fenced").read_text() == "node2\n"

        assert first.stop() == 0
        assert (first.run_dir / "dlm_controld/left").exists()
