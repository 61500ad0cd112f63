"""etcd's /livez and /readyz, with their single checks such as /readyz/linearizable_read.

Only `linearizable_read` can fail. The gateway closes its port while the daemon cannot answer or is catching
up, and a liveness probe must not restart a node for the loss of quorum.
"""

from __future__ import annotations

from http import HTTPStatus
from typing import Final
from urllib.parse import parse_qsl

from gevent.queue import Queue

from aisexec_ipc import kv
from aisexec_tools.gateway.errors import OF_STORE, CallError
from aisexec_tools.gateway.http_reader import Head
from aisexec_tools.gateway.store import Store

_LINEARIZABLE: Final = "linearizable_read"
_CHECKS: Final = {
    "livez": ("serializable_read",),
    "readyz": ("data_corruption", "serializable_read", _LINEARIZABLE, "non_learner"),
}
PROBE_PATHS: Final = (b"/livez", b"/readyz")


def probe(store: Store, head: Head) -> tuple[HTTPStatus, str]:
    """Return the status and the body for a path that begins with one of PROBE_PATHS."""
    kind, slash, single = head.path[1:].decode("latin-1").partition("/")
    checks = _CHECKS.get(kind, ())
    if not checks or (slash and single not in checks):
        return HTTPStatus.NOT_FOUND, "404 page not found\n"
    if head.verb != b"GET":
        return HTTPStatus.METHOD_NOT_ALLOWED, "Method Not Allowed\n"
    query = parse_qsl(head.query.decode("latin-1"), keep_blank_values=True)
    names = [single] if single else [name for name in checks if ("exclude", name) not in query]
    errors = {name: _read_error(store) if name == _LINEARIZABLE else "" for name in names}
    lines = (f"[-]{name} failed: {error}\n" if error else f"[+]{name} ok\n" for name, error in errors.items())
    if any(errors.values()):
        return HTTPStatus.SERVICE_UNAVAILABLE, "".join(lines) + "\n"
    return HTTPStatus.OK, "".join(lines if "verbose" in dict(query) else ()) + "ok\n"


def _read_error(store: Store) -> str:
    answers: Queue[kv.Answer] = Queue()
    try:
        store.call(kv.Status(), answers.put)
    except CallError as error:
        return error.status.text
    result = answers.get().result
    return OF_STORE[result.error].text if isinstance(result, kv.Failure) else ""
