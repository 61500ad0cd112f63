"""The `node_check` blocks of amf.conf, and the options of checks."""

import subprocess

import pytest

from aisexec.config.amf.grammar import parse
from aisexec.config.amf.load import build_cluster
from aisexec.config.model import Node
from aisexec.config.problems import Problems
from aisexec.config.types.canonical import key_of
from aisexec.config.types.cluster import CheckOptions
from aisexec.services.configuration.definitions.document import document_of, unpack_document


def build(text):
    problems = Problems()
    nodes = [Node(1, "192.0.2.1", "alpha")]
    return build_cluster(parse(text.encode(), "amf.conf", problems), nodes, problems), problems


def with_check(lines):
    return build(f"service web {{\n run = /bin/web\n node_checks = c\n}}\nnode_check c {{\n{lines}\n}}\n")


def result_of(lines):
    (check,) = with_check(lines)[0].groups[0].node_checks
    done = subprocess.run(check.argv, capture_output=True, text=True)
    return done.returncode, done.stdout.strip()


def test_options_are_read_and_reach_other_nodes():
    lines = "run = /bin/x y\n every = 3s\n timeout = 1min\n fall = 2\n rise = 4\n user = a:b\n weight = 7"
    cluster, problems = with_check(f"{lines}\n if_all_fail = stop")
    assert not problems.found
    assert cluster.groups[0].node_checks == (("c", ("/bin/x", "y"), "", "", 3.0, 60.0, 2, 4, "a:b", 7, True),)
    document = document_of(cluster)
    assert unpack_document(document.data, document.fingerprint).cluster == cluster


def test_drain_and_space_test_the_file_system(tmp_path):
    file = tmp_path / "it's $(here)"
    assert result_of(f"drain = {file}") == (0, "")
    file.touch()
    assert result_of(f"drain = {file}") == (1, f"{file} exists")
    assert result_of(f"space = {tmp_path} 1K") == result_of(f"space = {tmp_path} 0%") == (0, "")
    for limit in ("999999T", "100%"):
        status, text = result_of(f"space = {tmp_path} {limit}")
        assert status == 1
        assert text.endswith(f"less than {limit}")
    assert result_of(f"space = {tmp_path}/missing 1K")[0] != 0


def test_ping_passes_if_any_host_answers(tmp_path, monkeypatch):
    (tmp_path / "ping").write_text('#!/bin/sh\n[ "$4" = good ]\n')
    (tmp_path / "ping").chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path))
    assert result_of("ping = bad good") == (0, "")
    assert result_of("ping = bad, worse") == (1, "no answer from bad worse")


@pytest.mark.parametrize(
    ("lines", "expected"),
    [
        ("", "has no test"),
        ("link = eth0\n ping = a", "has several tests"),
        ("ping = -f", "ping: invalid value"),
        ("link = eth0 eth1", "is not a network device"),
        ("link = eth0\n user = nobody", "does not apply to a link"),
        ("space = /var", "space: invalid value"),
        ("space = /var 101%", "space: invalid value"),
        ("drain = file", "relative path"),
        ("run = x\n fall = 0", "fall: invalid value"),
        ("run = x\n every = 0", "out of range"),
        ("run = x\n if_all_fail = no", "if_all_fail: invalid value"),
        ("run = x\n interval = 1", "unknown key"),
    ],
)
def test_mistakes_are_errors(lines, expected):
    assert expected in str(with_check(lines)[1].errors[0])


def test_unknown_check_is_an_error_and_an_unused_one_a_warning():
    assert "no node_check 'c'" in str(build("service a {\n run = x\n node_checks = c\n}")[1].errors[0])
    _, problems = build("service a {\n run = x\n}\nnode_check c {\n link = eth0\n}")
    assert not problems.errors
    assert "no service uses" in str(problems.found[0])


@pytest.mark.parametrize("step", ["run = x", "unit = x", "mount = /dev/x /x", "address = 192.0.2.9/24"])
def test_check_options_leave_the_key_of_a_step_alone(step):
    options = "check = y\n every = 1s\n fall = 2\n rise = 3\n check_timeout = 9s\n check_user = u"
    plain, checked = (
        build(f"service a {{\n{step}\n{more}\n}}")[0].units[0].components[0] for more in ("", options)
    )
    assert (checked.check_options, checked.check.duration) == (CheckOptions(2, 3, "u"), 9.0)
    assert key_of(checked) == key_of(plain)


def test_check_option_needs_a_check():
    assert "'fall' without a 'check'" in str(build("service a {\n run = x\n fall = 2\n}")[1].errors[0])


OWN_CHECKS = """
node_check public {
    ping = 192.0.2.254, router fe80::1%eth0
}
node_check leader {
    run = aisexec-pgcheck leader http://127.0.0.1:8008
}
service db {
    unit = patroni.service
    check = aisexec-pgcheck alive http://127.0.0.1:8008
    node_checks = public
    leader_check = leader
}
"""


def test_own_checks_have_the_digest_of_release_1_9_0():
    assert build(OWN_CHECKS)[0].digest == 5857556793362546110
