"""Which systemd units of containers only systemd can end, and which are refused."""

import pytest

from aisexec.config.types.containers import unit_stop_advice
from aisexec.config.types.unit_definition import UnitDefinition
from aisexec.config.types.unit_properties import (
    SHOW_UNIT_TYPE,
    is_truncated,
    parse_containers,
    parse_unit_types,
)
from aisexec_guard.core.host_needs import NEEDS_ENGINE, NEEDS_LIBVIRT
from aisexec_guard.core.unit_members import SHOW, abridge, find_members, shows_kinds
from aisexec_guard.protocol import OUTPUT_MAX

DOCKER_RUN = "/usr/bin/docker run --rm --name web nginx"
PODMAN_RM = "/usr/bin/podman rm -v -f -i --cidfile=/run/web.cid"
QUADLET = "/usr/bin/podman run --name systemd-web --replace --rm --cgroups=split --sdnotify=conmon -d nginx"
ROOT = "Id=-.slice\nActiveState=active\nControlGroup=/"


def shown(start, stops=(), *, after_stop=(), requires=""):
    """Return what systemd 252 shows of such a unit."""
    commands = {"ExecStart": [start], "ExecStop": stops, "ExecStopPost": after_stop}
    lines = [
        f"{name}={{ path={command.split()[0]} ; argv[]={command} ; ignore_errors=no ; pid=0 ; status=0/0 }}"
        for name, some in commands.items()
        for command in some
    ]
    rest = ["Id=web.service", f"Requires=sysinit.target {requires}", "LoadState=loaded", "ActiveState=active"]
    return "\n".join(["Type=simple", "RemainAfterExit=no", *lines, *rest])


AWAITED = {
    "docker": shown(DOCKER_RUN, ["/usr/bin/docker stop web"]),
    "compose": shown("/usr/bin/docker compose up", ["/usr/bin/docker compose down"]),
    "old compose": shown("/usr/local/bin/docker-compose up", ["/usr/local/bin/docker-compose stop"]),
    "generated": shown("/usr/bin/podman start web", ["/usr/bin/podman stop -t 10 web"]),
    "generated with --new": shown("/usr/bin/podman run --cgroups=no-conmon -d nginx", [PODMAN_RM]),
    "quadlet for kube": shown("/usr/bin/podman kube play a", after_stop=["/usr/bin/podman kube down a"]),
    "remote": shown(QUADLET.replace("podman", "podman --remote"), [PODMAN_RM]),
    "quadlet with overridden mode": shown(QUADLET.replace(" -d", " -d --cgroups enabled"), [PODMAN_RM]),
    "second stop": shown("/opt/up", ["/usr/bin/nerdctl stop web", "/bin/true"]),
    "shell with empty line": shown("/opt/up", ["/bin/sh -c sync\n\ndocker stop web"]),
    "scripts": shown("/opt/up", ["/opt/down"], requires="docker.service"),
    "scripts that want the engine": shown("/opt/up", ["/opt/down"]) + "\nWants=docker.service",
    "scripts after the engine": shown("/opt/up", ["/opt/down"]) + "\nAfter=a.mount docker.service",
    "stop script": shown(DOCKER_RUN, ["/opt/down"]),
    "only after the stop": shown(DOCKER_RUN, after_stop=["/usr/bin/docker rm -f web"]),
    "long": shown(f"{DOCKER_RUN} {'x' * OUTPUT_MAX}", ["/usr/bin/docker stop web"]),
}
KILLED = {
    "quadlet": shown(QUADLET, [PODMAN_RM], after_stop=[PODMAN_RM]),
    "split without a stop": shown("/usr/bin/podman run --cgroups split nginx"),
    "nginx": shown("/usr/sbin/nginx", ["/sbin/start-stop-daemon --stop"]),
    "user of the engine": shown("/usr/bin/traefik", requires="docker.service"),
    "proxy after the engine": shown("/usr/bin/traefik") + "\nAfter=docker.service",
    "follower of a log": shown("/usr/bin/docker logs -f run"),
    "file with the name": shown("/opt/up", ["/bin/rm -f /run/docker /run/a"]),
    "long": shown(f"/usr/bin/java -cp {'x' * OUTPUT_MAX}", ["/bin/sh -c a\n\nb"], requires="a.mount " * 999),
}
REFUSED = {
    DOCKER_RUN: 'ExecStop=-sh -c "/usr/bin/docker stop -t 5 web; /usr/bin/docker rm --force web"',
    "/usr/bin/podman run nginx": "ExecStop=-/usr/bin/podman rm --force --ignore --time 5 web",
    "/usr/bin/docker start -a kept": "ExecStop=-/usr/bin/docker stop -t 5 kept",
    "/bin/sh -c cd /srv && docker compose up": "ExecStop=-docker compose stop",
    "/usr/bin/podman kube play --replace a.yaml": "ExecStop=-/usr/bin/podman kube down a.yaml",
    "/usr/bin/podman play kube a.yaml --wait": "ExecStop=-/usr/bin/podman kube down a.yaml",
}


@pytest.mark.parametrize(
    ("output", "is_awaited"),
    [pytest.param(text, True, id=name) for name, text in AWAITED.items()]
    + [pytest.param(text, False, id=name) for name, text in KILLED.items()],
)
def test_guard_spares_the_units_for_which_the_other_nodes_wait(output, is_awaited):
    for text in (output, abridge(output)[-OUTPUT_MAX:]):
        assert parse_unit_types(["web"], text) == {"web": is_awaited}
        assert not is_truncated(["web"], text)
        (member,) = find_members("web", (), [f"{text}\n\n{ROOT}"])
        assert member.needs_stop is is_awaited
    assert UnitDefinition(output).unstopped_container is None


@pytest.mark.parametrize(
    ("output", "needs"),
    [
        *((text, (NEEDS_ENGINE,)) for text in AWAITED.values()),
        *((text, ()) for text in KILLED.values()),
        (shown("/usr/bin/virsh start a", ["/opt/down"]), (NEEDS_LIBVIRT,)),
        (shown("/opt/up", ["/bin/sh -c sync;virsh shutdown a"]), (NEEDS_LIBVIRT,)),
        (shown("/opt/up", ["/opt/down"], requires="libvirtd.service"), (NEEDS_LIBVIRT,)),
        (shown("/usr/bin/exporter", requires="libvirtd.service"), ()),
    ],
    ids=lambda value: "" if isinstance(value, str) else "+".join(value),
)
def test_shutdown_keeps_only_what_the_stop_of_a_unit_may_need(output, needs):
    for text in (output, abridge(output), abridge(abridge(output))):
        (member,) = find_members("web", (), [f"{text}\n\n{ROOT}"])
        assert member.needs == needs


@pytest.mark.parametrize(("start", "line"), REFUSED.items())
def test_container_that_nothing_stops_is_found(start, line):
    container = UnitDefinition(shown(start, requires="docker.service")).unstopped_container
    assert f"add `{line}` to the unit" in unit_stop_advice(container, "web.service")
    assert parse_unit_types(["web"], shown(start)) == {"web": False}


@pytest.mark.parametrize(
    ("start", "is_left"),
    [
        ("/usr/bin/docker run --rm amazon/aws-cli route53 change-resource-record-sets", False),
        ("/bin/sh -c cd /srv && docker compose run --rm --no-deps migrate 2>&1", False),
        ("/usr/bin/docker compose run --rm migrate", True),
        ("/usr/bin/podman-compose run --rm migrate", True),
        ("/usr/bin/docker run -itd nginx", True),
        ("/usr/bin/docker run --detach=true nginx", True),
        ("/usr/bin/docker run $OPTIONS nginx", True),
        ("/bin/sh -c docker run nginx &", True),
        ("/usr/bin/docker start web", True),
    ],
)
def test_oneshot_unit_needs_no_stop_for_a_container_that_has_exited(start, is_left):
    output = shown(start).replace("Type=simple", "Type=oneshot")
    assert (UnitDefinition(output).unstopped_container is not None) == is_left


def test_units_of_any_type_are_found_to_have_a_container():
    oneshot = AWAITED["compose"].replace("Type=simple", "Type=oneshot")
    output = abridge(f"{AWAITED['docker']}\n\n{oneshot}\n\n{KILLED['nginx']}")
    assert parse_containers(["web", "stack", "nginx"], output) == {"web", "stack"}


def test_unit_that_only_follows_the_engine_may_be_killed():
    output = AWAITED["scripts after the engine"]
    assert parse_containers(["web"], output) == parse_containers(["web"], abridge(output)) == set()


def test_guard_abridges_the_queries_of_both_the_guard_and_the_daemon():
    assert shows_kinds(SHOW)
    assert shows_kinds(SHOW_UNIT_TYPE)
    assert not shows_kinds(("systemctl", "show", "--property=ExecStart", "web"))


def test_output_that_lacks_its_beginning_is_recognised():
    output = AWAITED["docker"]
    assert is_truncated(["web", "db"], output)
    assert is_truncated(["web"], output[output.index("ExecStop") :])
    assert not is_truncated(["web"], "")


FORGOTTEN = "code=(null) ; status=0/0"


@pytest.mark.parametrize(
    ("result", "end", "stop_began", "is_stopped"),
    [
        ("timeout", "code=killed ; status=15/TERM", 110, False),
        ("timeout", "code=exited ; status=143", 110, False),
        ("timeout", FORGOTTEN, 110, False),  # another unit's stop has caused a daemon-reload
        ("timeout", "code=exited ; status=0", 110, True),  # only the client of ExecStart has hung
        ("timeout", FORGOTTEN, 0, True),  # the start has timed out
        ("timeout", "code=exited ; status=1", 50, True),  # the same, and `docker rm` has found no container
        ("timeout", FORGOTTEN, 190, True),  # RuntimeMaxSec has expired
        ("exit-code", "code=exited ; status=1", 110, True),  # the container had already exited
    ],
)
def test_failed_unit_is_stopped_unless_systemd_has_ended_its_stop(result, end, stop_began, is_stopped):
    output = AWAITED["docker"].replace("status=0/0", end).replace("ActiveState=active", "ActiveState=failed")
    for edge, seconds in {"InactiveExit": 100, "ActiveExit": stop_began, "InactiveEnter": 200}.items():
        output += f"\n{edge}TimestampMonotonic={seconds * 10**6}"
    output += "\nTimeoutStopUSec=1min 30s"
    (member,) = find_members("web", (), [abridge(f"{output}\nResult={result}\n\n{ROOT}")])
    assert member.is_stopped == is_stopped
    assert ("reset-failed web.service" in member.state) != is_stopped
