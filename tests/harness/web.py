"""A server that answers each connection with its node's name and its process id.

    web.py serve PORT

    web.py check PORT [FILE]

A successful check writes the server's process id to FILE.
"""

import contextlib
import os
import socket
import sys
from pathlib import Path


def serve(port):
    with socket.create_server(("", port), backlog=128) as server:
        while True:
            connection, _ = server.accept()
            with contextlib.suppress(OSError):
                node = os.environ.get("SA_AMF_NODE") or socket.gethostname()
                connection.sendall(f"{node} {os.getpid()}\n".encode())
            connection.close()


def check(port, file=os.devnull):
    with socket.create_connection(("127.0.0.1", port), 2) as connection:
        answer = connection.recv(256)
    if not answer:
        sys.exit(1)
    Path(file).write_bytes(answer.split()[1])


{"serve": serve, "check": check}[sys.argv[1]](int(sys.argv[2]), *sys.argv[3:])
