"""Takes many locks at once on one handle, and records the requests for them."""

import asyncio
from concurrent.futures import ThreadPoolExecutor

from aisexec_ipc.layouts.headers import REQUEST_HEADER

TIMEOUT = 60.0
KINDS = ["threads", "tasks"]


class Tap:
    """Records the ids of a connection's requests.  `before` may answer a request itself."""

    def __init__(self, connection, before=lambda request: None):
        self.ids, call = [], connection.call

        def tapped(request, **options):
            self.ids.append(REQUEST_HEADER.unpack(request).id)
            return before(self.ids[-1]) or call(request, **options)

        connection.call = tapped

    def count(self, *ids):
        return sum(one in ids for one in self.ids)


def run(kind, handle, requests, after=lambda name: None):
    """Take and release each (name, timeout) in a thread or task of its own.  Return the tokens or errors."""

    def in_thread(name, timeout):
        with handle.exclusive(name, timeout) as lock:
            pass
        after(name)
        return lock.number

    async def in_task(name, timeout):
        async with handle.aexclusive(name, timeout) as lock:
            pass
        after(name)
        return lock.number

    async def main():
        return await asyncio.gather(*(in_task(*request) for request in requests), return_exceptions=True)

    if kind == "tasks":
        return asyncio.run(main())
    with ThreadPoolExecutor(16) as pool:
        futures = [pool.submit(in_thread, *request) for request in requests]
    return [future.exception() or future.result() for future in futures]


def new_names(prefix, count):
    return [(f"{prefix} {number}", TIMEOUT) for number in range(count)]


def assert_all_granted(results):
    assert [one for one in results if not isinstance(one, int)] == []
    assert len(set(results)) == len(results)
