"""A server that starts slowly, and that hangs and ignores SIGTERM after SIGUSR1.

    slow_server.py serve PORT SECONDS

    slow_server.py check PORT
"""

import contextlib
import os
import signal
import socket
import sys
import time


def hang(number, frame):
    signal.signal(signal.SIGTERM, signal.SIG_IGN)
    while True:
        time.sleep(60)


def serve(port, seconds):
    signal.signal(signal.SIGUSR1, hang)
    time.sleep(float(seconds))
    with socket.create_server(("", port), backlog=128) as server:
        while True:
            connection, _ = server.accept()
            with contextlib.suppress(OSError):
                connection.sendall(f"{os.environ['SA_AMF_NODE']} {os.getpid()}\n".encode())
            connection.close()


def check(port):
    with socket.create_connection(("127.0.0.1", port), 60) as connection:
        sys.exit(0 if connection.recv(256) else 1)


{"serve": serve, "check": check}[sys.argv[1]](int(sys.argv[2]), *sys.argv[3:])
