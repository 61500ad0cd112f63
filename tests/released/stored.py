"""Records a journal and a backup that a release has written, for tests/cluster/test_released_state.py.

    python -m tests.released.stored VERSION...     needs root
"""

from __future__ import annotations

import os
import subprocess
import sys
import tarfile
import tempfile
from pathlib import Path

from aisexec.host.state import JOURNAL_FOLDER
from tests.harness.cluster import Cluster
from tests.harness.config_file import Settings
from tests.harness.node import python_of
from tests.harness.released import released

RELEASES = {
    "1.3.4": ("1fd51e7", "tools.state"),
    "1.4.0": ("394ec47f", "tools.state"),
    "1.5.0": ("1278ca87", "aisexec_tools.compat.state"),
    "1.6.0": ("cf7710c8", "aisexec_tools.compat.state"),
    "1.7.0": ("f0524401", "aisexec_tools.compat.state"),
    "1.8.0": ("e10162b4", "aisexec_tools.compat.state"),
    "1.9.0": ("7938e3f2", "aisexec_tools.compat.state"),
    "1.10.0": ("a2e20650", "aisexec_tools.compat.state"),
    "1.11.0": ("a0f34fee", "aisexec_tools.compat.state"),
    "1.12.0": ("addf53d2", "aisexec_tools.compat.state"),
    "1.13.0": ("3281579a", "aisexec_tools.compat.state"),
    "2.0.0": ("8b465906", "aisexec_tools.aisctl state"),
    "2.1.0": ("2b9d211bf", "aisexec_tools.aisctl state"),
}
"""The commit of each release that has a journal, and what `python -m` runs for its backups."""
BACKUP = "backup"
CLIENT = Path(__file__).with_name("stored_client.py")


def archive_of(version):
    return Path(__file__).with_name(f"state-{version}.tar.xz")


def record(version, directory):
    """Write state in two runs of a daemon, take a backup, and then crash the daemon."""
    commit, command = RELEASES[version]
    checkout = released(commit)
    with Cluster("a", directory, Settings(checkout=checkout)) as cluster:
        node = cluster[1]

        def run(*words):
            environment = {**os.environ, "COROSYNC_MAIN_CONFIG_FILE": str(node.configuration)}
            words = node.host.enter([str(word) for word in (python_of(checkout), *words)])
            subprocess.run(words, cwd=checkout, env=environment, check=True)

        cluster.start()
        run("-P", CLIENT, "first", node.pid)
        node.stop()
        cluster.start()
        run("-P", CLIENT, "second", node.pid)
        run("-m", *command.split(), "backup", directory / BACKUP)
        run("-P", CLIENT, "crash", node.pid)
        node.wait()
    with tarfile.open(archive_of(version), "w:xz") as archive:
        archive.add(node.state_dir / JOURNAL_FOLDER, JOURNAL_FOLDER)
        archive.add(directory / BACKUP, BACKUP)


if __name__ == "__main__":
    for one in sys.argv[1:]:
        with tempfile.TemporaryDirectory() as temporary:
            record(one, Path(temporary))
