"""The package replaces libais under a running program, which then imports some modules for the first time."""

import subprocess
import sys
from pathlib import Path

import pytest

from aisexec_tools.testing import dev_node
from tests.harness.released import released

pytestmark = pytest.mark.tier("ci")

PROGRAM = """\
import asyncio, importlib, os, sys
import libais

assert libais.__file__ == os.path.abspath("libais/__init__.py")

async def main():
    async with libais.aconnect() as cluster:
        jobs = await cluster.queue("jobs")
        await jobs.aput(b"first")
        await (await jobs.aget()).aack()

        for name, folder in ("libais", "libais"), ("aisexec_ipc", "ipc"):
            os.unlink(name)
            os.symlink(os.path.join(sys.argv[1], folder), name)
        importlib.invalidate_caches()

        async with cluster.lock("report"), cluster.leader("chief"):
            await cluster.kv.aput("key", b"value", ttl=60)
            try:
                await cluster.lock("report", timeout=0)
            except TimeoutError:
                print("refused")
        with cluster.blocking.lock("report"):
            print(cluster.blocking.kv.get("key").value.decode())

asyncio.run(main())
"""


@pytest.mark.previous_release
def test_program_of_the_previous_release_can_make_its_first_calls_after_the_upgrade(tmp_path):
    for name, folder in ("libais", "libais"), ("aisexec_ipc", "ipc"):
        (tmp_path / name).symlink_to(released() / folder)
    command = [sys.executable, "-B", "-c", PROGRAM, Path(__file__).parents[2]]
    with dev_node() as node:
        program = node.popen(command, cwd=tmp_path, stdout=subprocess.PIPE, text=True)
        assert program.communicate(timeout=60)[0].split() == ["refused", "value"]
