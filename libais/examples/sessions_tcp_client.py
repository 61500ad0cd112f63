"""A client of sessions_tcp.py, which adds up its input's numbers: python3 sessions_tcp_client.py [ADDRESS]"""

import socket
import sys
import time
import uuid
from typing import TextIO

ADDRESS = (sys.argv[1] if len(sys.argv) > 1 else "127.0.0.1", 7000)
SESSION = uuid.uuid4().hex
RETRY_INTERVAL = 0.02
"""Also the timeout for connecting, which suits a LAN. The kernel would repeat a lost SYN only after 1 s."""
ANSWER_TIMEOUT = 2
"""A server whose node has failed cannot close its connections."""
TIMEOUT = 60


class Client:
    def __init__(self) -> None:
        self._connection: socket.socket | None = None
        self._answers: TextIO

    def add(self, serial: int, amount: int) -> str:
        """Repeat a request until a server acknowledges it, and describe the answer."""
        began = time.monotonic()
        while (attempt := time.monotonic()) < began + TIMEOUT:
            try:
                _, total, node = self._ask(f"{SESSION} {serial} {amount}\n").split()
                return f"total {total} from {node} after {time.monotonic() - began:.3f} s"
            except OSError:
                self._disconnect()
                time.sleep(max(0, attempt + RETRY_INTERVAL - time.monotonic()))
        sys.exit(f"{ADDRESS[0]} has not answered in {TIMEOUT} s")

    def _ask(self, request: str) -> str:
        if self._connection is None:
            self._connection = socket.create_connection(ADDRESS, RETRY_INTERVAL)
            self._connection.settimeout(ANSWER_TIMEOUT)
            self._answers = self._connection.makefile()
        self._connection.sendall(request.encode())
        if not (answer := self._answers.readline()).endswith("\n"):
            raise ConnectionError("the server has closed the connection")
        return answer

    def _disconnect(self) -> None:
        if self._connection is not None:
            self._answers.close()
            self._connection.close()
            self._connection = None


client = Client()
for serial, line in enumerate(sys.stdin, start=1):
    print(client.add(serial, int(line)), flush=True)
