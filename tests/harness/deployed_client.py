"""Keeps deployed_server.py busy, and prints each answer with the seconds that it took.

The client reconnects only when it sees the close. It exits if it hangs, or if a request was not counted once.
"""

import socket
import sys
import time
from contextlib import suppress
from itertools import count

ADDRESS = sys.argv[1], 7000
INTERVAL = 0.02
HANG_TIME = 30.0


def connect():
    while True:
        with suppress(OSError):
            connection = socket.create_connection(ADDRESS, INTERVAL)
            connection.settimeout(HANG_TIME)
            return connection
        time.sleep(INTERVAL / 4)


def ask(connection, serial):
    with suppress(ConnectionError):
        connection.sendall(b"%d" % serial)
        return connection.recv(100).decode()
    return ""


server = connect()
for number in count(1):
    began = time.monotonic()
    while not (answer := ask(server, number)):
        server.close()
        server = connect()
    assert int(answer.split()[0]) == number, (number, answer)
    print(answer, time.monotonic() - began, flush=True)
    time.sleep(INTERVAL)
