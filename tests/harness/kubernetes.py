"""Finds the programs of Kubernetes, and calls kube-apiserver."""

from __future__ import annotations

import contextlib
import http.client
import json
import os
import shutil
import socket
import ssl
import subprocess
from pathlib import Path

from tests.harness.inside import inside_namespace

PORT = 6443
TIMEOUT = 120.0
COMPONENTS = ("kube-apiserver", "kube-controller-manager", "kube-scheduler")
CONFIG_MAPS = "/api/v1/namespaces/default/configmaps"
NO_ANSWER = (OSError, http.client.HTTPException)
PACKAGE = "kubernetes-server=1.34"
PREFIX = Path(__file__).parents[2] / "build" / "kubernetes"


def program(name):
    """Return the path of a program, from AISEXEC_KUBERNETES or else from `PREFIX` or PATH, or None."""
    usual = os.pathsep.join([str(PREFIX / "bin"), *os.get_exec_path()])
    return shutil.which(name, path=os.environ.get("AISEXEC_KUBERNETES", usual))


def install():
    """Install Kubernetes from conda-forge into `PREFIX`, if it is missing and micromamba is present."""
    if missing() and shutil.which("micromamba"):
        channel = ["--override-channels", "--channel", "conda-forge"]
        subprocess.run(["micromamba", "create", "--yes", "--prefix", PREFIX, *channel, PACKAGE], check=True)


def missing():
    """Return how to install Kubernetes, or "" if it is installed."""
    if all(map(program, ("kubeadm", *COMPONENTS))):
        return ""
    return (
        "needs Kubernetes: run `micromamba create -p DIR --override-channels -c conda-forge"
        f" {PACKAGE}`, and set AISEXEC_KUBERNETES=DIR/bin"
    )


def config_map(name, value):
    return {"metadata": {"name": name}, "data": {"value": value}}


class Api:
    """A client of one kube-apiserver.

    directory: has ca.crt, and the client's certificate and key in client.pem.
    namespace: the network namespace from which it connects, if that is not the caller's.
    """

    def __init__(self, address, directory, namespace=None):
        self._address, self._namespace = address, namespace
        self._context = ssl.create_default_context(cafile=directory / "ca.crt")
        self._context.load_cert_chain(directory / "client.pem")

    def _open_socket(self, timeout):
        with inside_namespace(self._namespace) if self._namespace else contextlib.nullcontext():
            sock = socket.create_connection((self._address, PORT), timeout)
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        return self._context.wrap_socket(sock, server_hostname=self._address)

    def connect(self, timeout=TIMEOUT):
        """Return a connection for `request`."""
        connection = http.client.HTTPConnection(self._address, PORT)
        connection.auto_open = False  # it would reconnect without TLS, and from the caller's namespace
        connection.sock = self._open_socket(timeout)
        return connection

    def attempt(self, path, body=None, timeout=5.0):
        """Get or create an object. Return the answer, or None after a failure or an unknown outcome."""
        with contextlib.suppress(*NO_ANSWER), contextlib.closing(self.connect(timeout)) as connection:
            status, data = request(connection, path, body)
            return data if status < 300 else None
        return None

    def call(self, path, body=None, method=None):
        """Make a request that must succeed, and return the decoded answer."""
        with contextlib.closing(self.connect()) as connection:
            status, data = request(connection, path, body, method)
        assert status < 300, data
        return json.loads(data)

    def watch(self, path, version):
        """Return a socket that has one line for each event after this resource version."""
        sock = self._open_socket(TIMEOUT)
        # With HTTP/1.0, the body is not split into chunks.
        sock.sendall(f"GET {path}?watch=1&resourceVersion={version} HTTP/1.0\r\n\r\n".encode())
        head = b""
        while not head.endswith(b"\r\n\r\n") and (byte := sock.recv(1)):
            head += byte
        assert head.startswith(b"HTTP/1.0 200"), head
        sock.settimeout(None)
        return sock


def request(connection, path, body=None, method=None):
    """Return the status and the body of the answer. The default method is GET, or POST with a body."""
    data, headers = body and json.dumps(body).encode(), {"Content-Type": "application/json"}
    connection.request(method or ("POST" if body else "GET"), path, data, headers)
    answer = connection.getresponse()
    return answer.status, answer.read()
