"""A client of sessions.py, which adds up the numbers on its input: python3 sessions_client.py [ADDRESS]"""

import socket
import sys
import time
import uuid
from contextlib import suppress

ADDRESS = (sys.argv[1] if len(sys.argv) > 1 else "127.0.0.1", 7000)
SESSION = uuid.uuid4().hex
RETRY_INTERVAL = 0.02
TIMEOUT = 60


def add(client: socket.socket, serial: int, amount: int) -> str:
    """Repeat a request until a server acknowledges it, and describe the answer."""
    began = time.monotonic()
    while time.monotonic() < began + TIMEOUT:
        with suppress(TimeoutError):  # sending can time out too, while no node has the address
            client.sendto(f"{SESSION} {serial} {amount}".encode(), ADDRESS)
            while True:
                answered, total, node = client.recv(1000).decode().split()
                if int(answered) == serial:  # an earlier request can have several answers
                    return f"total {total} from {node} after {time.monotonic() - began:.3f} s"
    sys.exit(f"{ADDRESS[0]} has not answered in {TIMEOUT} s")


with socket.socket(type=socket.SOCK_DGRAM) as client:
    client.settimeout(RETRY_INTERVAL)
    for serial, line in enumerate(sys.stdin, start=1):
        print(add(client, serial, int(line)), flush=True)
