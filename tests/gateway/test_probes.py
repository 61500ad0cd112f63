"""/livez and /readyz answer as etcd 3.5.24's source says. Debian's etcd is too old for a comparison."""

from contextlib import closing

import pytest

from tests.gateway.clients import JsonClient

READY = "[+]data_corruption ok\n[+]serializable_read ok\n[+]linearizable_read ok\n[+]non_learner ok\n"
NOT_FOUND = 404, "404 page not found\n"
ANSWERS = {
    "HEAD /livez": (405, ""),
    "POST /readyz": (405, "Method Not Allowed\n"),
    "GET /livez": (200, "ok\n"),
    "GET /readyz": (200, "ok\n"),
    "GET /livez?verbose=false": (200, "[+]serializable_read ok\nok\n"),
    "GET /readyz?verbose": (200, f"{READY}ok\n"),
    "GET /readyz?verbose&exclude=NOSPACE&exclude=%ff&&=": (200, f"{READY}ok\n"),
    "GET /livez?exclude=serializable%5Fread&verbose": (200, "ok\n"),
    "GET /readyz/non_learner?verbose&exclude=non_learner": (200, "[+]non_learner ok\nok\n"),
    "GET /readyz/linearizable_read": (200, "ok\n"),
    "GET /livez/linearizable_read": NOT_FOUND,
    "GET /readyz/": NOT_FOUND,
    "GET /readyzz": NOT_FOUND,
}


@pytest.mark.tier("all")
def test_probes_answer_on_one_connection(url):
    with closing(JsonClient(url)) as client:
        assert {request: client.text(*request.split()) for request in ANSWERS} == ANSWERS
