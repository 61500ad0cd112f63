"""A server whose sessions survive a failover: python3 sessions.py [ADDRESS]"""

import os
import re
import select
import socket
import sys
from contextlib import suppress

from libais import amf, ckpt

ADDRESS = (sys.argv[1] if len(sys.argv) > 1 else "127.0.0.1", 7000)
NODE = os.environ.get("SA_AMF_NODE", "localhost")


def answer(server: socket.socket, sessions: ckpt.Mapping) -> None:
    """Add an amount to a session's total. A request is "SESSION SERIAL AMOUNT"."""
    data, client = server.recvfrom(100)
    if request := re.fullmatch(rb"(\w{1,32}) (\d+) (-?\d+)", data):
        session, serial, amount = request[1], int(request[2]), int(request[3])
        last, total = map(int, sessions.get(session, b"0 0").split())
        if serial > last:  # a repeated request counts once
            last, total = serial, total + amount
            sessions[session] = b"%d %d" % (last, total)  # store first, then acknowledge
        with suppress(OSError):  # the virtual IP may have gone; the client retries
            server.sendto(f"{last} {total} {NODE}".encode(), client)


with (
    ckpt.Handle(retry_for=60) as handle,
    handle.mapping("sessions", durable=True) as sessions,
    amf.Component() as component,
):
    for role in component.roles():  # the loop ends when the program must exit
        if role.active:
            with socket.socket(type=socket.SOCK_DGRAM) as server:
                server.bind(ADDRESS)
                while not role.changed.is_set():
                    if select.select([server], [], [], 0.01)[0]:
                        answer(server, sessions)
