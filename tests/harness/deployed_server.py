"""An AMF-aware TCP server that counts requests. tests/harness/deployment.py replaces the line RELEASE."""

import os
import select
import socket
import sys
import time
from contextlib import ExitStack

from libais import amf, ckpt

RELEASE, LOAD_TIME = "", 0.0
ADDRESS = sys.argv[1], 7000


def answer(connection, stored):
    """Count a request, unless it repeats the last one. Return False if the client has gone."""
    try:
        if not (serial := connection.recv(100)):
            return False
        last, total = map(int, stored.get(b"count", b"0 0").split())
        if int(serial) > last:
            total += 1
            stored[b"count"] = b"%d %d" % (int(serial), total)
        if RELEASE == "crashes-at-a-request":
            os._exit(1)
        connection.sendall(f"{total} {os.environ['SA_AMF_NODE']} {RELEASE}".encode())
    except ConnectionError:
        return False
    return True


def serve(role, stored):
    with ExitStack() as connections, socket.create_server(ADDRESS) as listener:
        watched = [listener]
        while not role.changed.is_set():
            for ready in select.select(watched, [], [], 0.01)[0]:
                if ready is listener:
                    watched.append(connections.enter_context(listener.accept()[0]))
                elif not answer(ready, stored):
                    watched.remove(ready)


if RELEASE == "crashes-at-its-start":
    sys.exit(1)
time.sleep(LOAD_TIME)
with (
    ckpt.Handle(retry_for=60) as handle,
    handle.mapping("counter", durable=True) as mapping,
    amf.Component() as component,
):
    for assigned in component.roles():
        if assigned.active:
            serve(assigned, mapping)
