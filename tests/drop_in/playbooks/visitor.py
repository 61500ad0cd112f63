"""Keeps requesting a page, and prints a line for each request: the page's text, or "-" after a failure."""

import http.client
import sys
import time
from contextlib import closing

FAILED = "-"
INTERVAL = 0.2
TIMEOUT = 2.0


def request(server: str) -> str:
    try:
        with closing(http.client.HTTPConnection(server, timeout=TIMEOUT)) as connection:
            connection.request("GET", "/")
            response = connection.getresponse()
            return response.read().decode().strip() if response.status == http.client.OK else FAILED
    except (OSError, http.client.HTTPException):
        return FAILED


if __name__ == "__main__":
    while True:
        print(request(sys.argv[1]), flush=True)
        time.sleep(INTERVAL)
