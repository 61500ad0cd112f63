"""The manual's workers, as printed, survive a restart of their daemon while they write to the store."""

from __future__ import annotations

import re
import signal

import pytest

import libais
from tests.harness.inside import inside
from tests.harness.pages import blocks
from tests.harness.shared.cluster.manual_examples import python, without_stand_ins
from tests.harness.wait import wait_until

TIMEOUT = 60.0

WORKER = re.compile(r"^\s*(while not stopping|(async )?for (job|first) in )|\.a?serve\(", re.M)

PRELUDE = """
import asyncio, pathlib, sys, time
import libais

sys.stdout.reconfigure(line_buffering=True)
results, directory = libais.connect(timeout=60).kv, pathlib.Path(__file__).parent
results.get("result")

def work(data):
    print("began")
    while not (directory / "go").exists():
        time.sleep(0.01)
    try:
        results.put("result", "done", timeout=60 if (directory / "back").exists() else 0.1)
    except Exception as error:
        print(type(error).__name__)
        raise
    print("stored")

async def publish(data):
    await asyncio.to_thread(work, data)
"""


@pytest.mark.tier("ci")
def test_workers_survive_a_write_without_a_result(new_cluster, tmp_path):
    cluster = new_cluster("a")
    cluster.start()
    node, workers = cluster[1], {}
    found = [block for block in blocks() if block.language == "python" and WORKER.search(block.text)]
    assert len(found) >= 5
    for number, block in enumerate(found):
        text = re.sub(r'queue\("\w+"', f'queue("jobs-{number}"', without_stand_ins(block.text))
        text = text.replace("range(1000)", "range(1)")
        with inside(node), libais.connect(timeout=TIMEOUT) as connection:
            connection.queue(f"jobs-{number}").put(b"job")
        command = python(block._replace(text=text), tmp_path, PRELUDE)
        with (path := command[-1].with_suffix(".log")).open("w") as log:
            workers[path] = node.popen(command, stdout=log, stderr=log)

    def wait_for(text):
        def missing():
            ended = [path.read_text() for path, worker in workers.items() if worker.poll() is not None]
            assert not ended
            return {path.name: path.read_text() for path in workers if text not in path.read_text()}

        wait_until(lambda: not missing(), TIMEOUT, lambda: f"{text!r} from {missing()}")

    wait_for("began")
    node.signal(signal.SIGSTOP)
    (tmp_path / "go").touch()
    wait_for("OutcomeUnknownError")
    (tmp_path / "back").touch()
    node.signal(signal.SIGKILL)
    node.wait()
    cluster.start()
    wait_for("stored")
    for worker in workers.values():
        worker.kill()
        worker.wait()
