"""An application that connects at import runs under uWSGI and gunicorn, through a restart of the daemon."""

from __future__ import annotations

import http.client
import json
import os
import shutil
import signal
import socket
import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import chdir, closing
from pathlib import Path
from typing import NamedTuple

import pytest

from tests.harness.config_file import Settings
from tests.harness.wait import wait_until

TIMEOUT = 30.0
WORKERS = 2
DRAWS = 10
"""The numbers that each worker draws in each phase of the test."""

APPLICATION = """
import functools, json, os, pathlib, time
import libais

cluster = libais.connect(timeout=20, on_lost=lambda loss: None)
jobs, store = cluster.queue("mail"), cluster.kv
master_lock = cluster.lock("master") if "lock" in MASTER_HOLDS else None
master_watch = store.watch("last") if "watch" in MASTER_HOLDS else None
counter = pathlib.Path("counter")
counter.write_text("0")

@functools.cache
def own_watch():
    return store.watch("last")

def is_first_request_of_worker(phase):
    try:
        pathlib.Path(f"{phase}.{os.getpid()}").touch(exist_ok=False)
    except FileExistsError:
        return False
    return True

def draw():
    with cluster.lock("counter", timeout=20) as lock:
        number = int(counter.read_text()) + 1
        watch = own_watch()
        jobs.put(b"%d" % number)
        job = jobs.get(20)
        store.put("last", job.data)
        job.ack()
        while int(watch.get(20).entry.value) != number:
            pass
        lock.check()
        counter.write_text(str(number))
    return number

def application(environment, start_response):
    phase, numbers = environment["PATH_INFO"][1:], []
    if is_first_request_of_worker(phase):
        end = time.monotonic() + 20
        while len(list(pathlib.Path().glob(f"{phase}.*"))) < WORKERS:  # the workers must compete
            assert time.monotonic() < end, "another worker got no request"
            time.sleep(0.01)
        assert master_lock is None or not master_lock.held
        numbers = [draw() for _ in range(DRAWS)]
        if not HAS_THREADS:  # the watch would fall behind between requests
            own_watch().close()
            own_watch.cache_clear()
    start_response("200 OK", [])
    return [json.dumps(numbers).encode()]
"""

UWSGI_PLUGIN = Path("/usr/lib/uwsgi/plugins/python{}{}_plugin.so".format(*sys.version_info))
UWSGI = ["uwsgi", f"--plugin={UWSGI_PLUGIN}", f"--virtualenv={sys.prefix}", "--module=shop", "--need-app"]
UWSGI += ["--master", f"--processes={WORKERS}", "--http-socket=http", "--die-on-term"]
UWSGI += ["--worker-reload-mercy=5"]
GUNICORN = [sys.executable, "-m", "gunicorn", "shop", "--preload", f"--workers={WORKERS}", "--bind=unix:http"]


class Server(NamedTuple):
    command: list[str]
    prelude: str = ""
    has_threads: bool = True
    master_holds: tuple[str, ...] = ("lock", "watch")


SERVERS = {
    # uWSGI does not reset the GIL in a worker, so its master must have no busy thread.
    "uwsgi": Server(UWSGI, has_threads=False, master_holds=("lock",)),
    "uwsgi-threads": Server([*UWSGI, "--enable-threads", "--threads=2"], master_holds=()),
    "gunicorn-threads": Server([*GUNICORN, "--threads=2"]),
    "gunicorn-gevent": Server([*GUNICORN, "-k", "gevent"], "from gevent import monkey; monkey.patch_all()"),
}


def draw_numbers(phase: str) -> list[int]:
    """Send requests until one has reached a worker that has not drawn in this phase."""

    def request() -> list[int]:
        with closing(http.client.HTTPConnection("shop")) as client:
            client.sock = socket.socket(socket.AF_UNIX)
            if client.sock.connect_ex("http"):
                return []
            client.sock.settimeout(TIMEOUT)
            client.request("GET", f"/{phase}")
            return list(json.load(client.getresponse()))

    return wait_until(request, TIMEOUT, "a worker answers")


def numbers_of_phase(index: int) -> list[int]:
    first = index * WORKERS * DRAWS + 1
    return list(range(first, first + WORKERS * DRAWS))


def kill_workers(pids: list[int]) -> None:
    for pid in pids:
        os.kill(pid, signal.SIGKILL)
    wait_until(lambda: not any(Path(f"/proc/{pid}").exists() for pid in pids), TIMEOUT, "the workers exit")


@pytest.mark.tier("all")
@pytest.mark.parametrize("server", SERVERS.values(), ids=list(SERVERS))
def test_workers_draw_each_number_once(new_cluster, tmp_path, server):
    if "gunicorn" in server.command:
        pytest.importorskip("gunicorn", reason="needs the Python package gunicorn")
    elif not (shutil.which("uwsgi") and UWSGI_PLUGIN.exists()):
        pytest.skip("needs packages: uwsgi-core uwsgi-plugin-python3, for this version of Python")
    cluster = new_cluster("a", Settings(totem={"token": 10000}))
    cluster.start()
    node = cluster[1]
    constants = f"{WORKERS = }; {DRAWS = }; MASTER_HOLDS = {server.master_holds}"
    constants += f"; HAS_THREADS = {server.has_threads}"
    (tmp_path / "shop.py").write_text(f"{server.prelude}\n{constants}\n{APPLICATION}")
    log = tmp_path / "server.log"
    with log.open("w") as output:
        command = ["env", "-C", tmp_path, f"HOME={tmp_path}", *server.command]
        master = node.popen(command, stdout=output, stderr=output)

    def draw_in_all_workers(phase):
        with chdir(tmp_path), ThreadPoolExecutor(WORKERS) as pool:  # a socket's path must be short
            return sorted(number for drawn in pool.map(draw_numbers, [phase] * WORKERS) for number in drawn)

    try:
        assert draw_in_all_workers("before") == numbers_of_phase(0)
        node.stop()
        cluster.start()
        assert draw_in_all_workers("after") == numbers_of_phase(1)
        if "uwsgi" in server.command:  # its new workers inherit the master's GIL as it is now
            kill_workers([int(mark.suffix[1:]) for mark in tmp_path.glob("after.*")])
            assert draw_in_all_workers("replaced") == numbers_of_phase(2)
    finally:
        master.terminate()
        status = master.wait(2 * TIMEOUT)
        print(log.read_text())
    assert status == 0
    for sign_of_crash in ("Traceback", "SIGABRT", "Segmentation"):
        assert sign_of_crash not in log.read_text()
