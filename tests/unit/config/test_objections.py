"""Facts about a machine that refuse a change, but never a start."""

from __future__ import annotations

import shlex
from dataclasses import replace
from itertools import takewhile
from pathlib import Path
from unittest.mock import Mock

import pytest

from aisexec.config import objections, unit_directories, unit_queries
from aisexec.config.load import load
from aisexec.config.machine import Machine, OwnUnit, has_subnet
from aisexec.config.objections import strictly_effective
from aisexec.config.unit_files import UnitFiles
from tests.harness.many_services import PROGRAM, UNIT, services
from tests.unit.config.support import configure, machine

NGINX = 'run = /usr/sbin/nginx -g "daemon off;"'
UNITS = {
    "nginx": "Type=forking\nExecStart=/usr/sbin/nginx -g 'daemon on; master_process on;'",
    "ssh": "ExecStart=/usr/sbin/sshd -D $SSHD_OPTS",
    "haproxy": 'Environment="CONFIG=/etc/haproxy/haproxy.cfg"\nExecStart=/usr/sbin/haproxy -f $CONFIG',
    "shop": "ExecStart=-/usr/bin/python3 \\\n /srv/shop.py",
    "docker": "ExecStart=/usr/sbin/dockerd -H fd:// $DOCKER_OPTS",
    "podman": "ExecStart=/usr/bin/podman $LOGGING system service",
    "mail": "ExecStart=/usr/bin/podman run localhost/mail",
    "all": "Type=oneshot\nExecStart=/bin/true",
}


@pytest.fixture
def node(tmp_path: Path) -> Machine:
    """Return node 1, which has eth0 in 192.0.2.0/24, and on which the UNITS are enabled."""
    wants = tmp_path / "system/multi-user.target.wants"
    wants.mkdir(parents=True)
    for name, text in UNITS.items():
        (wants.parent / f"{name}.service").write_text(f"[Service]\n{text}\n")
        (wants / f"{name}.service").symlink_to(f"../{name}.service")
    return replace(
        machine(),
        own_unit=lambda command: UnitFiles([str(wants.parent)]).own_unit(command),
        started_at_boot=lambda unit: unit if (wants / unit).exists() else "",
        has_subnet=lambda address: address.startswith("192.0.2."),
        has_network_device=lambda name: name == "eth0",
    )


def errors(tmp_path: Path, node: Machine, lines: str, *, is_change: bool = True) -> list[str]:
    file = tmp_path / "amf.conf"
    file.write_text(f"service web {{\n{lines}\n}}\n")
    loaded = configure(tmp_path)
    strictly_effective(loaded, node, [str(file)] if is_change else [])
    return [str(one).removeprefix(f"{file}:") for one in loaded.errors]


@pytest.mark.parametrize(
    ("lines", "advice"),
    [
        ("address = 198.51.100.10/24", "as in address = 198.51.100.10/24 eth0"),
        ("address = 192.0.2.10/24 198.51.100.10/24", "as in address = 198.51.100.10/24 eth0"),
        ("address = 192.0.2.10/24 eth9", "there is no network device eth9"),
        (NGINX, "run `systemctl disable --now nginx.service`"),
        ("unit = nginx.service", "systemctl disable --now nginx.service"),
    ],
)
def test_a_change_is_refused_only_by_the_nodes_of_the_service(
    tmp_path: Path, node: Machine, lines: str, advice: str
) -> None:
    (error,) = errors(tmp_path, node, lines)
    assert error.startswith("2: ")
    assert advice in error
    assert errors(tmp_path, node, lines, is_change=False) == []
    assert errors(tmp_path, node, f"{lines}\nnodes = 192.0.2.2") == []


@pytest.mark.parametrize(
    "lines",
    [
        "address = 192.0.2.10/24",
        "address = 198.51.100.10/24 eth0",
        "run = openvpn\naddress = 10.8.0.9/24 tun0\nrun = app",
        "run = /usr/sbin/nginx -c /srv/second.conf",
        "run = docker run --rm --name web --network host localhost/shop",
        "run = podman run --rm --name web --network host localhost/shop",
    ],
)
def test_what_can_work_is_accepted(tmp_path: Path, node: Machine, lines: str) -> None:
    assert errors(tmp_path, node, lines) == []


@pytest.mark.parametrize(
    ("command", "unit"),
    [
        ("sshd -D", OwnUnit("ssh.service", True)),
        ("/usr/sbin/haproxy -db -f /etc/haproxy/haproxy.cfg", OwnUnit("haproxy.service", True)),
        ("/usr/sbin/haproxy -db -f /srv/second.cfg", OwnUnit("haproxy.service", False)),
        ("/usr/bin/python3 /srv/shop.py --verbose", OwnUnit("shop.service", True)),
        ("/usr/bin/python3 /srv/other.py", None),
        ("/bin/true", None),
        ("/usr/bin/docker compose -f /srv/shop.yml up", None),
        ("/usr/bin/podman --remote run localhost/shop", None),
        ("/usr/bin/podman run localhost/mail", OwnUnit("mail.service", True)),
        ("podman system service", OwnUnit("podman.service", True)),
        ("dockerd", OwnUnit("docker.service", True)),
    ],
)
def test_the_unit_of_a_program_is_found(node: Machine, command: str, unit: OwnUnit | None) -> None:
    assert node.own_unit(shlex.split(command)) == unit


def test_enabled_unit_without_suffix_is_a_warning_unless_systemd_answers(
    tmp_path: Path, node: Machine
) -> None:
    assert errors(tmp_path, node, "unit = nginx") == []
    loaded = configure(tmp_path)
    strictly_effective(loaded, node, [str(tmp_path / "amf.conf")])
    assert any("nginx.service starts at boot" in str(one) for one in loaded.warnings)
    node = replace(node, unit_members=lambda unit: ["nginx.service"])
    (error,) = errors(tmp_path, node, "unit = nginx")
    assert "nginx.service starts at boot" in error


def test_a_disabled_or_masked_unit_is_no_obstacle(tmp_path: Path, node: Machine) -> None:
    (tmp_path / "system/multi-user.target.wants/nginx.service").unlink()
    (tmp_path / "system/ssh.service").unlink()
    (tmp_path / "system/ssh.service").symlink_to("/dev/null")
    assert errors(tmp_path, node, f"{NGINX}\nrun = sshd -D") == []


def test_subnets_are_those_of_the_kernel() -> None:
    assert has_subnet("127.0.0.9/8")
    assert not has_subnet("198.51.100.10/24")


@pytest.mark.parametrize(
    ("line", "advice"),
    [
        ("device = eth0", "write address = ADDRESS/PREFIX eth0"),
        ("nic = bond0.7", "write address = ADDRESS/PREFIX bond0.7"),
        ("device = /dev/sdb1", "write mount = DEVICE DIRECTORY"),
        ("device = /dev/sdb1 /srv", "write mount = /dev/sdb1 /srv"),
    ],
)
def test_a_device_line_is_told_its_syntax(tmp_path: Path, node: Machine, line: str, advice: str) -> None:
    (error,) = errors(tmp_path, node, f"address = 192.0.2.10/24\n{line}")
    assert error.endswith(advice)


@pytest.mark.tier("ci")
@pytest.mark.parametrize("key", ["early_token", "token"])
@pytest.mark.parametrize("count", [250, 251])
def test_services_that_can_outlast_the_token_get_a_warning(tmp_path, key, count):
    (tmp_path / "amf.conf").write_text(services(count))
    path = Path(configure(tmp_path).path)
    path.write_text(path.read_text().replace("totem {", f"totem {{\n{key}: 700\ntoken_coefficient: 0", 1))
    loaded = load(str(path))
    assert strictly_effective(loaded, machine(), [str(tmp_path / "amf.conf")])
    advice = f"raise {key} in corosync.conf to at least 702"
    assert sum(advice in str(warning) for warning in loaded.warnings) == count - 250


def show(command):
    """Answer like systemctl, which stops at a template. Each service has a socket."""
    blocks = []
    for unit in takewhile(lambda unit: "@." not in unit, command[command.index("--") + 1 :]):
        relation = f"TriggeredBy={unit.removesuffix('.service')}.socket\n" * unit.endswith(".service")
        blocks.append(f"Id={unit}\n{relation}LoadState=loaded\nActiveState=inactive\n")
    return "\n".join(blocks)


def test_bad_unit_name_leaves_the_others_checked(monkeypatch):
    monkeypatch.setattr(unit_queries, "_output_of", show)
    queries = unit_queries.UnitQueries(lambda unit: False)
    queries.prefetch(units := ["a", "b@", "c"])
    assert list(map(queries.members, units)) == [["a.socket", "a.service"], [], ["c.socket", "c.service"]]


@pytest.mark.parametrize("answer", [show, lambda command: ""], ids=["systemd", "no systemd"])
@pytest.mark.parametrize("step", [PROGRAM, UNIT])
def test_more_services_cause_no_more_looks_at_the_machine(tmp_path, node, monkeypatch, step, answer):
    monkeypatch.setattr(objections, "UnitFiles", lambda: UnitFiles([f"{tmp_path}/system"]))
    looks = Mock()
    looks.show.side_effect = answer
    monkeypatch.setattr(unit_queries, "_output_of", looks.show)
    for name in ("_read", "_listing"):
        getattr(looks, name).side_effect = getattr(unit_directories, name)
        monkeypatch.setattr(unit_directories, name, getattr(looks, name))

    def count_looks(count):
        looks.reset_mock()
        (tmp_path / "amf.conf").write_text(services(count, (step,)))
        assert strictly_effective(configure(tmp_path), objections.searching_files(node), ())
        return len(looks.mock_calls)

    assert count_looks(1) == count_looks(40) > 0


def test_enabled_trigger_is_refused_like_an_enabled_unit(
    tmp_path: Path, node: Machine, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(unit_queries, "_output_of", show)
    node = replace(node, unit_members=unit_queries.UnitQueries(lambda unit: False).members)
    assert errors(tmp_path, node, "unit = mariadb") == []
    (tmp_path / "system/multi-user.target.wants/mariadb.socket").touch()
    (error,) = errors(tmp_path, node, "unit = mariadb")
    assert "mariadb.socket belongs to mariadb and starts at boot" in error
    assert "systemctl disable --now mariadb.socket" in error


@pytest.mark.parametrize(
    ("command", "warns"),
    [
        ("/bin/su - app -c serve", True),
        ("-runuser -l app -c serve", True),
        ("/bin/sh -c 'cd /srv; su - app -c serve'", True),
        ("/usr/bin/gosu app serve", False),
        ("/usr/bin/serve --language su --port 80", False),
    ],
)
def test_unit_that_runs_su_gets_a_warning(tmp_path: Path, node: Machine, command: str, warns: bool) -> None:
    (tmp_path / "app.service").write_text(f"[Service]\nExecStart={command}\n")
    (tmp_path / "amf.conf").write_text("service web {\nunit = app\n}\n")
    node = replace(node, login_command=UnitFiles([str(tmp_path)]).login_command)
    loaded = configure(tmp_path)
    assert strictly_effective(loaded, node, [str(tmp_path / "amf.conf")])
    assert any("set User= instead" in str(problem) for problem in loaded.problems.found) == warns
