"""The canonical form of definitions covers every field, and gives the digests and keys of release 1.5.0."""

from __future__ import annotations

import ast
import inspect
import json
import random
import re
import subprocess
from dataclasses import dataclass, fields, is_dataclass
from enum import Enum

import pytest

from aisexec.config.types import cluster as model
from aisexec.config.types.canonical import ENUMS, FORMS, Form, as_json, as_text
from aisexec.services.configuration.definitions.document import _from_json, document_of, unpack_document
from tests.harness.node import ROOT
from tests.harness.released import released
from tests.released import definitions
from tests.released.definitions import cluster_of, identity_of

CLASSES = [one for one in vars(model).values() if inspect.isclass(one) and one.__module__ == model.__name__]

TIMES = ["start = 45s", "stop = 1500ms"]
CHECK = ["check = /bin/ok 'ü \"x\"'", "fall = 3", "rise = 2", "check_timeout = 2s", "check_user = u:g"]
RUN = ["stop = /bin/halt", "prepare = /bin/pre", "user = u", "directory = /d", "environment = a=1 b='2 3'"]
AGENT = ["every = 3s", "fall = 2", "check_timeout = 9s", "prepare = /bin/pre", "meta = notify=true x=1"]
STEPS = {
    "mount = /dev/sdb1 /srv xfs noatime": TIMES + CHECK,
    "unit = db.service": [*TIMES, *CHECK, "every = 1min"],
    "agent = ocf:heartbeat:pgsql a=1 b='x y'": [*TIMES, *AGENT, "timeouts = promote=1min", "standby = all"],
    "agent = ocf:heartbeat:galera": ["promoted = 2"],
    "run = /bin/web -p 80": [*TIMES, *CHECK, *RUN, "limits = nofile=10:20 core=unlimited"],
    "address = 192.0.2.100/24 eth0": ["start = 5s", *CHECK],
    "address = 2001:db8::1/64": [],
}
SERVICE = [
    "nodes = beta alpha", "copies = all", "with = base", "after = base", "optional = yes", "apart = other",
    "prefer_apart = other", "failback = 2min", "failback = yes", "enabled = no", "node_checks = test",
    "cleanup = /bin/clean", "address_probe = no", "on_active = /bin/a", "on_standby = /bin/b",
    "on_failed = /bin/c", "on_stopped = /bin/d", "on_change = /bin/e\nhook_timeout = 3s\nhook_user = u",
]  # fmt: skip
TESTS = ["ping = 192.0.2.254", "link = eth0", "space = /srv 10%", "drain = /etc/drain", "run = /bin/t"]
TEST = ["every = 1s", "timeout = 3s", "fall = 2", "rise = 4", "user = u", "weight = 7", "if_all_fail = stop"]
FORMATS = ["", "slack+", "mattermost+", "discord+", "teams+", "ntfy+", "alertmanager+"]
ALERT = ["recipient = a", "environment = a=1", "events = service node quorum fencing", "timeout = 5s"]


def generated(seed):
    """Draw a file from the keys of release 1.5.0. Some combinations are invalid."""
    draw = random.Random(seed)

    def some(lines, share=0.4):
        return [line for line in lines if draw.random() < share]

    steps = draw.sample(sorted(STEPS), draw.randint(1, 3))
    lines = [
        f"alert = {draw.choice(FORMATS)}https://example.com/hook",
        "alert mail {", "run = /bin/mail", *some([*ALERT, "user = u", "timestamp_format = %H"]), "}",
        "alert hook {", "webhook = https://example.com/x", *some(["header = A: b"]), "}",
        "node_check test {", draw.choice(TESTS), *some(TEST, 0.2), "}",
        "service base {", "run = /bin/base", "}", "service other {", "run = /bin/other", "}",
        "service web {", *some(SERVICE, 0.12),
        *(line for step in steps for line in (step, *some(STEPS[step], 0.3))), "}",
    ]  # fmt: skip
    return "\n".join(lines) + "\n"


def texts_in_repository():
    """Return the files, code blocks and string constants that might be an amf.conf."""
    texts = []
    for path in (one for top in ("docs", "etc", "libais", "tests") for one in (ROOT / top).rglob("*")):
        if path.suffix == ".py" and "{" in (source := path.read_text()):
            constants = (one.value for one in ast.walk(ast.parse(source)) if isinstance(one, ast.Constant))
            texts += [one.replace("%s", "") for one in constants if isinstance(one, str)]
        elif path.suffix == ".md":
            texts += path.read_text().split("```")
            texts += re.findall(r"(?m)(?:^    .*\n\n?)+", path.read_text())
        elif ".conf" in path.name and path.is_file():
            texts.append(path.read_text(errors="replace"))
    opening = re.compile(r"(?m)^\s*(service \S+|group|safAmfCluster.*) *\{")
    return sorted({re.sub(r"\A\w+\n", "", one) for one in texts if opening.search(one)})


@pytest.mark.parametrize("kind", CLASSES, ids=lambda kind: kind.__name__)
def test_every_field_and_member_has_an_entry_in_the_canonical_form(kind):
    if issubclass(kind, Enum):
        assert set(ENUMS[kind][1]) == {one.value for one in kind}
    elif is_dataclass(kind):
        assert sorted(FORMS[kind].attributes.values()) == sorted(one.name for one in fields(kind))
    else:
        assert sorted(FORMS[kind].attributes.values()) == sorted(kind._fields)
        assert not FORMS[kind].optional, "a named tuple is stored as a list of fixed length"


@dataclass
class Machine:
    limit: model.Allowance | None
    number: int
    hostname: str


def test_renamed_and_reordered_fields_keep_the_form(monkeypatch):
    renamed = {"name": "hostname", "nodeid": "number", "failovers": "limit"}
    monkeypatch.setitem(FORMS, Machine, Form(*FORMS[model.Node][:3], renamed))
    old, new = model.Node("a", 1, model.REPAIRS), Machine(model.REPAIRS, 1, "a")
    assert (as_text(new), as_json(new)) == (as_text(old), as_json(old))
    assert _from_json(Machine, as_json(old)) == new


RECORDED = {
    "libais/examples/amf.conf": (3483799088383844250, "72dd04a5ffb61468", "2d9f6b4036f89d6e"),
    "tests/c/amf_errors.conf": (1824820356058343847, "8a5bb114b648f523", "8de7676484c65fc8"),
    0: (12772215759332972922, "282b2d6ebb29391a", "8bc96550fa1beac4"),
    2: (4060062162089101304, "4793f60d150a04aa", "7400ac8c50b6fcfb"),
    3: (8349130246278715199, "d796c3b76d6ebcf2", "f61b2f56c4d48100"),
    4: (10018882188994752440, "7002a22c0929a97e", "54a8d80336f31236"),
    8: (7108658671964400601, "275430d5b4a9fc08", "54a8d80336f31236"),
    14: (11645587729020518429, "62715897f85148b5", "e4c07688b0e9f897"),
    15: (3686703352723723881, "164af5b8aaa3febf", "7400ac8c50b6fcfb"),
    16: (3996303665567043938, "aa7ea6ee22feb2dc", "0a0db65cd38aa1fe"),
    21: (14618705428219406830, "d5d3b3ee2bca8be8", "aadfda0c4ad3f0ed"),
    22: (15700147572409423651, "030869136ad1f1bf", "ee0a49771ff29601"),
    23: (15937784419904179315, "7aca0aa80050de54", "e3ed34b510662535"),
    31: (18367643919911511233, "0885ab611f81f488", "f267dfca40562563"),
}
"""What release 1.5.0 computes: the digest, the start of the fingerprint, and the last component's key."""


@pytest.mark.parametrize("source", RECORDED)
def test_recorded_values_of_the_previous_release(source):
    text = generated(source) if isinstance(source, int) else (ROOT / source).read_text()
    digest, fingerprint, keys = identity_of(text)
    assert (digest, fingerprint[:16], keys[-1]) == RECORDED[source]
    document = document_of(cluster_of(text))
    assert as_text(unpack_document(document.data, document.fingerprint).cluster) == as_text(document.cluster)


@pytest.mark.previous_release
@pytest.mark.tier("ci")
def test_previous_release_computes_the_same_digests_fingerprints_and_keys():
    checkout, drawn = released(), [generated(seed) for seed in range(600)]
    texts = texts_in_repository() + drawn
    command = [checkout / ".venv/bin/python", definitions.__file__]
    output = subprocess.check_output(command, input=json.dumps(texts), text=True, cwd=checkout)
    accepted = {text: found for text, found in zip(texts, json.loads(output), strict=True) if found}
    assert len(accepted.keys() - set(drawn)) > 100
    options = {*SERVICE, *TESTS, *TEST, *ALERT, *STEPS, *(one for some in STEPS.values() for one in some)}
    assert [one for one in options if not any(f"\n{one}\n" in text for text in accepted)] == []
    assert [text for text, found in accepted.items() if identity_of(text) != found] == []
