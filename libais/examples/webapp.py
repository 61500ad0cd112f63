"""A web service that adds numbers in the background; docs/programming/application.md explains it.

Run any number of copies on any nodes: python3 webapp.py PORT.  Each copy serves HTTP on 127.0.0.1, works on
the shared queue, and is a candidate for the leader, which deletes old results.
"""

from __future__ import annotations

import argparse
import asyncio
import contextlib
import json
import logging
import math
import time
import uuid
from dataclasses import dataclass
from http import HTTPStatus

import libais
from libais.connection import Job, Leadership, Queue, Settings

DEFAULTS = {"work_seconds": 0.1, "keep_seconds": 3600.0, "expiry_interval": 10.0}
"""The settings that `PUT /settings/NAME` changes for all copies."""

BODY_BYTES_MAX = 4096
TIMEOUT = 5.0
"""Seconds to wait for the cluster, or for a client's request."""

log = logging.getLogger("webapp")


@dataclass
class App:
    """One copy of the service."""

    cluster: libais.AsyncConnection
    jobs: Queue
    settings: Settings
    results: Settings

    async def setting(self, name: str) -> float:
        return float(await self.settings.aget(name) or DEFAULTS[name])

    async def process(self, job: Job) -> None:
        key, _, numbers = job.data.partition(b" ")
        seconds = await self.setting("work_seconds")
        log.info("started job %s, delivery %d", key.decode(), job.deliveries)
        await asyncio.sleep(seconds)  # stands for real work
        result = {"sum": sum(map(int, numbers.split())), "finished": time.time()}
        # The job may run twice, so the first result stays.  It is stored before the job is acknowledged.
        await self.results.asetdefault(key.decode(), json.dumps(result).encode())

    async def lead(self, lead: Leadership) -> None:
        """Delete old results while this copy is the leader."""
        while lead.held:
            await self.expire_results(lead)
            await lead.await_lost(await self.setting("expiry_interval"))

    async def expire_results(self, lead: Leadership) -> None:
        now = time.time()
        lead.check()
        log.info("expiring results at %.6f with token %d", now, lead.number)
        oldest = now - await self.setting("keep_seconds")
        for key, result in await self.results.aitems():
            if json.loads(result)["finished"] < oldest:
                lead.check()
                with contextlib.suppress(KeyError):
                    await self.results.adelete(key)

    async def answer(self, method: str, path: list[str], body: bytes) -> tuple[HTTPStatus, object]:
        """Return the status and the JSON value of the response.  Raises ValueError for a bad request."""
        match method, path:
            case "POST", ["jobs"]:
                key = uuid.uuid4().hex
                await self.jobs.aput(key.encode() + b" " + body)
                return HTTPStatus.ACCEPTED, key
            case "GET", ["jobs", key] if result := await self.results.aget(uuid.UUID(key).hex):
                return HTTPStatus.OK, json.loads(result)["sum"]
            case "PUT", ["settings", name] if name in DEFAULTS:
                if not 0 < float(body) < math.inf:
                    raise ValueError("a setting must be a positive number of seconds")
                await self.settings.aset(name, body)
                return HTTPStatus.OK, float(body)
            case "GET", ["status"]:
                leader = await self.cluster.who_leads("webapp")
                address = leader.value.decode() if leader and leader.value else None
                return HTTPStatus.OK, {"leader": address, "nodes": len(await self.cluster.members())}
        return HTTPStatus.NOT_FOUND, "not found"

    async def serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        """Answer one HTTP request.  A real service would leave this to its web framework."""
        try:
            status, value = await self.answer(*await asyncio.wait_for(read_request(reader), TIMEOUT))
        except libais.CsException as error:
            status, value = HTTPStatus.SERVICE_UNAVAILABLE, str(error)
        except (ValueError, EOFError, OSError, asyncio.LimitOverrunError) as error:
            status, value = HTTPStatus.BAD_REQUEST, str(error)
        head = f"HTTP/1.0 {status.value} {status.phrase}\r\nContent-Type: application/json\r\n\r\n"
        writer.write(f"{head}{json.dumps(value)}\n".encode())
        writer.close()


async def read_request(reader: asyncio.StreamReader) -> tuple[str, list[str], bytes]:
    """Return the method, the segments of the path, and the body."""
    first, *lines = (await reader.readuntil(b"\r\n\r\n")).decode("latin-1").split("\r\n")
    method, path, _ = first.split()
    headers = {name.lower(): value for name, _, value in (line.partition(":") for line in lines)}
    length = int(headers.get("content-length", "0"))
    if not 0 <= length <= BODY_BYTES_MAX:
        raise ValueError(f"the body must have at most {BODY_BYTES_MAX} bytes")
    return method, path.strip("/").split("/"), await reader.readexactly(length)


async def open_jobs(cluster: libais.AsyncConnection) -> Queue:
    """Open the queue, waiting for the daemon and for quorum as long as necessary."""
    while True:
        try:
            return await cluster.queue("webapp.jobs", max_deliveries=10, max_backoff=1)
        except (TimeoutError, ConnectionError) as error:
            log.warning("waiting for the cluster: %s", error)


async def main(port: int) -> None:
    async with libais.aconnect(timeout=TIMEOUT) as cluster:
        app = App(
            cluster,
            jobs=await open_jobs(cluster),
            settings=await cluster.settings("webapp.settings", timeout=60),
            results=await cluster.settings("webapp.results", timeout=60),
        )
        async with await asyncio.start_server(app.serve, "127.0.0.1", port) as server:
            address = f"http://127.0.0.1:{server.sockets[0].getsockname()[1]}"
            log.info("serving on %s", address)
            async with asyncio.TaskGroup() as tasks:
                tasks.create_task(app.jobs.aserve(app.process))
                tasks.create_task(cluster.lead("webapp", app.lead, address))


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("port", type=int, help="TCP port; 0 selects a free one")
    logging.basicConfig(level=logging.INFO, format="%(asctime)s %(message)s")
    with contextlib.suppress(KeyboardInterrupt):
        asyncio.run(main(parser.parse_args().port))
