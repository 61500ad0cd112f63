"""Checks that are URLs, in a step and in a node check."""

import shlex

import pytest

from aisexec.config.amf.grammar import parse
from aisexec.config.amf.load import build_cluster
from aisexec.config.model import Node
from aisexec.config.problems import Problems
from aisexec.config.types.prerequisites import list_prerequisites
from aisexec.config.types.wrappers import url_of

STEP = "service web {\n run = /bin/web\n check = TEST\n}\n"
NODE = "node_check c {\n run = TEST\n}\nservice web {\n run = /bin/web\n node_checks = c\n}\n"


def build(text, test):
    problems = Problems()
    root = parse(text.replace("TEST", test).encode(), "amf.conf", problems)
    return build_cluster(root, [Node(1, "192.0.2.1", "alpha")], problems), problems


def url_in(cluster):
    (check,) = cluster.groups[0].node_checks or [cluster.units[0].components[0].check]
    return url_of(check.argv)


@pytest.mark.parametrize("text", [STEP, NODE], ids=["step", "node"])
@pytest.mark.parametrize(
    ("written", "meant"),
    [
        ("http://localhost/", ""),
        ("http://ann:p@s:s%2F@[::1]:8080/a%20b;c?d=$e&f=/g", ""),
        ("tcp://db_1.example.:5432", ""),
        ("tcp://[::1]:1/", "tcp://[::1]:1"),
        ("HTTP://localhost  # a comment", "http://localhost/"),
        ('"http://localhost?full"', "http://localhost/?full"),
    ],
)
def test_url_is_a_check(text, written, meant):
    cluster, problems = build(text, written)
    assert not problems.found
    assert url_in(cluster) == (meant or written)


@pytest.mark.parametrize("text", [STEP, NODE], ids=["step", "node"])
@pytest.mark.parametrize(
    ("written", "problem"),
    [
        ("https://ann:hush@localhost/?key=hush", "expired certificate"),
        ("redis://:hush@localhost", "cannot use redis://"),
        ("tcp://localhost", "needs a host and a port"),
        ("tcp://ann:hush@localhost:1", "needs a host and a port"),
        ("tcp://localhost:1/hush", "needs a host and a port"),
        ("http://ann:hush@localhost/ 200", "other words"),
        ('"http://ann:hush@localhost/" 200', "other words"),
        ("http://ann:hush@localhost/\u00e4", "not ASCII"),
        ("http://ann:hush@localhost/" + "x" * 2048, "longer than 2048"),
        ('"http://ann:hush@localhost/', "not valid"),
        ("http://ann:1/hush@localhost/", "not valid"),
        ("http://ann:hush#@localhost/", "not valid"),
        ("http://ann:hush%@localhost/", "not valid"),
        ("http://", "not valid"),
        ("http://::1/", "not valid"),
        ("http://[1:2]/", "not valid"),
        ("http://localhost:0/", "not valid"),
        ("http://localhost:65536/", "not valid"),
    ],
)
def test_error_does_not_quote_the_password(text, written, problem):
    (error,) = map(str, build(text, written)[1].found)
    assert problem in error
    assert "hush" not in error


@pytest.mark.parametrize(
    ("text", "problem"),
    [
        (STEP.replace("check =", "check:"), "'check' has no '='"),
        (NODE.replace("run = TEST", "run: TEST"), "unknown key 'run: http'"),
        (STEP.replace("/bin/web", "TEST"), "a URL is not a program"),
    ],
)
def test_misplaced_url_is_not_quoted(text, problem):
    errors = str(list(map(str, build(text, "http://ann:hush@localhost/")[1].errors)))
    assert problem in errors
    assert "hush" not in errors


def test_https_is_refused_with_a_line_that_is_accepted():
    (error,) = build(STEP, "https://localhost:8443/a&b")[1].errors
    line = str(error).rpartition("check = ")[2]
    assert shlex.split(line)[::7] == ["curl", "https://localhost:8443/a&b"]
    assert not build(STEP, line)[1].found


@pytest.mark.parametrize("command", ["curl http://localhost/", "/bin/ask --url=http://localhost/", "/a://b"])
def test_command_with_a_url_stays_a_command(command):
    cluster, problems = build(STEP, command)
    assert not problems.errors
    assert not url_in(cluster)


def test_url_needs_no_program():
    ((_, listed),) = list_prerequisites(build(STEP, "http://localhost/")[0], 1)
    assert all(key != "check" for (_, key), _ in listed)


def test_digest_is_that_of_release_2_1_0():
    assert build(STEP, "http://localhost/")[0].digest == 9107566230909946159
