"""The manual's long-running Python examples, as printed, in a partition, a daemon restart and SIGTERM."""

from __future__ import annotations

import re
import signal
import subprocess
import sys
import time

import pytest

from libais.limits import ANSWER_MARGIN
from tests.harness.config_file import Settings
from tests.harness.pages import blocks
from tests.harness.shared.cluster.manual_examples import python, without_stand_ins
from tests.harness.wait import wait_until

TIMEOUT = 90.0

LOOP = re.compile(r"^\s*(while|(async )?for) |\.(a?serve|lead)\(", re.M)

REPORTS = re.compile(r"print\(error\)|\.a?serve\(")

NOT_RUN = (
    # These loops end by themselves.
    "in parts:", "handle.iteration(", ").links:", ".sections()", '"orders/last"', "in changes.changed:",
    "def overwrite(",
    # AMF must start a component, and SAM needs no daemon.
    "Component(", "sam.Handle(",
)  # fmt: skip

PRELUDE = """
import asyncio, pathlib, sys, threading, time

sys.stdout.reconfigure(line_buffering=True)
directory = pathlib.Path(__file__).parent

def work(data):
    print(data)
    while b"slow" in (data if isinstance(data, list) else [data]) and (directory / "hold").exists():
        print("busy in", (directory / "phase").read_text().upper())
        time.sleep(0.2)
    return b"done"

async def publish(data):
    await asyncio.to_thread(work, data)

def schedule():
    print((directory / "phase").read_text())
    time.sleep(0.2)

def show_copy():
    while not time.sleep(0.5):
        if "services" in globals():
            print(services)

threading.Thread(target=show_copy, daemon=True).start()
"""

PEER = """
import contextlib, sys, libais

with libais.connect(timeout=90) as cluster, libais.msg.Handle(retry_for=90) as messages:
    queues = [cluster.queue(name) for name in ("thumbnails", "videos", "previews", "invoices")]
    group, weather = cluster.group("counters"), cluster.events("weather", subscribe=False)

    def send(data):
        for queue in queues:
            queue.put_many([data, data])
        group.send(data)
        weather.publish(data, "europe/rome")
        cluster.kv.put("services/test", data)
        cluster.kv.put(b"jobs/" + data, "")
        with contextlib.suppress(libais.errors.NotExistError):
            messages.send("orders", data)

    for line in sys.stdin:
        print(bool(eval(line)), flush=True)
"""

IS_REGISTERED = 'cluster.kv.get("services/web/alpha")'


class Example:
    def __init__(self, block, node, directory):
        self.block = block
        self.reconnects = "handle.events()" not in block.text
        """The manual says that the other loops end with LibraryError."""
        self.is_worker = "cluster.queue(" in block.text
        self.shows_progress = self.reconnects and "wait_lost" not in block.text
        command = python(block._replace(text=without_stand_ins(block.text)), directory, PRELUDE)
        self._log = command[-1].with_suffix(".log")
        with self._log.open("w") as log:
            self.process = node.popen(command, stdout=log, stderr=log)

    def output(self):
        return self._log.read_text()

    def __repr__(self):
        return f"{self.block}:\n{self.output()[-1500:]}\n"


class Deployment:
    """All examples on node 1, and a program on node 2 that gives them work."""

    def __init__(self, cluster, directory):
        self._phase, self._hold = directory / "phase", directory / "hold"
        self._phase.touch()
        self._peer = cluster[2].popen([sys.executable, "-c", PEER], stdin=subprocess.PIPE)
        assert self.ask("cluster.has_quorum()")
        self.examples = [
            Example(block, cluster[1], directory)
            for block in blocks()
            if block.language == "python" and LOOP.search(block.text)
            if not any(text in block.text for text in NOT_RUN)
        ]
        self.workers = [example for example in self.examples if example.is_worker]

    def ask(self, expression):
        print(expression, file=self._peer.stdin, flush=True)
        return {"True\n": True, "False\n": False}[self._peer.stdout.readline()]

    def wait_for_output(self, text, examples, sending=b""):
        def missing():
            return [example for example in examples if text not in example.output()]

        def is_complete():
            ended = [example for example in self.examples if example.process.poll() is not None]
            assert not ended, str(ended)
            if sending:
                self.ask(f"send({sending!r})")
            return not missing()

        wait_until(is_complete, TIMEOUT, lambda: f"{text!r} from {missing()}", poll=0.5)

    def check_progress(self, phase):
        self._phase.write_text(phase)
        examples = [example for example in self.examples if example.shows_progress]
        self.wait_for_output(phase, examples, phase.encode())
        wait_until(lambda: self.ask(IS_REGISTERED), TIMEOUT, "the key of the lease exists", poll=0.5)

    def begin_jobs(self):
        self._hold.touch()
        self.wait_for_output(f"busy in {self._phase.read_text().upper()}", self.workers, b"slow")

    def finish_jobs(self):
        self._hold.unlink()


@pytest.mark.tier("all")
@pytest.mark.timeout(600)
def test_examples_survive_a_deployment(new_cluster, tmp_path):
    cluster = new_cluster("aaa", Settings(totem={"token": 3000}))
    cluster.start()
    deployment = Deployment(cluster, tmp_path)
    assert len(deployment.workers) >= 5
    reporting = [worker for worker in deployment.workers if REPORTS.search(worker.block.text)]
    deployment.check_progress("after-the-start")

    # The partition outlasts the timeout of `ack`, and the lease of the registered key.
    deployment.begin_jobs()
    cluster.partition([1], [2, 3])
    cluster.wait_formed([2, 3])
    deployment.finish_jobs()  # not earlier, because an ack succeeds while node 1 still holds the token
    deployment.wait_for_output("a job of queue", reporting)
    wait_until(lambda: not deployment.ask(IS_REGISTERED), TIMEOUT, "the lease has expired", poll=0.5)
    cluster.heal()
    cluster.wait_formed()
    deployment.check_progress("after-the-partition")

    deployment.begin_jobs()
    cluster[1].stop()
    deployment.finish_jobs()
    for example in [example for example in deployment.examples if not example.reconnects]:
        assert example.process.wait(TIMEOUT) == 1, example
        assert "LibraryError" in example.output().splitlines()[-1], example
        deployment.examples.remove(example)
    deployment.wait_for_output("closed the connection; another worker may get it", reporting)
    time.sleep(2 + ANSWER_MARGIN)  # the outage must outlast a `get` with a timeout of one second
    cluster.start()
    deployment.check_progress("after-the-restart")

    deployment.begin_jobs()
    for example in deployment.examples:
        example.process.terminate()
    deployment.finish_jobs()
    for example in deployment.examples:
        status = 0 if "SIGTERM" in example.block.text else -signal.SIGTERM
        assert example.process.wait(TIMEOUT) == status, example
        assert "Traceback" not in example.output(), example
    assert deployment.ask('cluster.leader("scheduler", timeout=90).held')
    assert deployment.ask('any(job.ack() or job.deliveries > 1 for job in cluster.queue("videos"))')
