"""Services with several steps in amf.conf, and validation of their commands."""

from __future__ import annotations

import shlex
import subprocess
from pathlib import Path

import pytest

from aisexec.checking import read_configuration
from aisexec.config.amf.grammar import parse
from aisexec.config.amf.load import build_cluster
from aisexec.config.machine import device_problem, started_at_boot, unit_problem
from aisexec.config.problems import Problems
from aisexec.config.types.cluster import Component, Kind, Recovery
from aisexec.config.unit_directories import UnitDirectories
from tests.harness.shared.unit.config_amf import cluster, wrong

RELEASED = """
service web {
    run = /bin/sh -c "exec /bin/sleep 1000"
    nodes = alpha beta
    address = 192.0.2.10/24
    check = /bin/true
    every = 2s
    start = 60s
    stop = 60s
}
service everywhere {
    run = /bin/sleep 1000
    copies = all
}
service three {
    run = /bin/sleep 1000
    copies = 3
}
service managed {
    unit = nginx.service
    nodes = beta
}
"""


def test_digest_is_unchanged_since_the_first_release(tmp_path: Path) -> None:
    """Nodes of different releases share services only if they compute the same digest for a file."""
    assert cluster(tmp_path, RELEASED).digest == 13136713214870608729


def steps(tmp_path: Path, lines: str) -> dict[str, Component]:
    unit = cluster(tmp_path, f"service a {{\n{lines}\n}}").units[0]
    return {one.name.partition(",")[0].removeprefix("safComp="): one for one in unit.components}


def test_single_program_is_last_and_gets_all_options(tmp_path: Path) -> None:
    found = steps(tmp_path, "check = c\nrun = x\nstop = 5s\naddress = 192.0.2.9/24\naddress = 192.0.2.8/24")
    assert [*found] == ["address", "address-2", "program"]
    assert [one.check is None for one in found.values()] == [True, True, False]
    assert found["program"].times.terminate == 5.0


def test_options_apply_to_the_preceding_step(tmp_path: Path) -> None:
    found = steps(
        tmp_path,
        """
        start = 5min
        unit = postgresql@15-main.service
        every = 2s
        run = /usr/sbin/pgbouncer /etc/pgbouncer.ini
        check = /usr/bin/psql -c "select 1"
        stop = /bin/pgbouncer-ctl shutdown
        stop = 1min
        address = 192.0.2.9/24
        run = /usr/sbin/pgbouncer other.ini
        """,
    )
    assert [*found] == ["postgresql@15-main", "pgbouncer", "address", "pgbouncer-2"]
    unit, bouncer, address, other = found.values()
    assert unit.check is not None
    assert unit.check.period == 2.0
    assert bouncer.check is not None
    assert bouncer.check.argv == ("/usr/bin/psql", "-c", "select 1")
    assert (bouncer.terminate, bouncer.times.terminate) == (("/bin/pgbouncer-ctl", "shutdown"), 60.0)
    assert (address.check, other.check, other.terminate) == (None, None, ())
    assert [one.times.instantiate for one in found.values()] == [300.0, 300.0, 30.0, 300.0]


def test_address_with_a_check_fails_over(tmp_path: Path) -> None:
    (address,) = steps(tmp_path, "address = 192.0.2.9/24\ncheck = c").values()
    assert (address.kind, address.recovery) == (Kind.ADDRESS, Recovery.COMPONENT_FAILOVER)
    assert address.check


def test_quotes_around_a_unit_name_are_removed(tmp_path: Path) -> None:
    found = steps(tmp_path, 'unit = "postgresql@15-main.service"')
    assert found["unit"].instantiate == ("systemctl", "start", "postgresql@15-main.service")


@pytest.mark.parametrize(
    ("lines", "expected"),
    [
        ("run = x -g \u201cdaemon off;\u201d", "run: \u201c is a typographic character; write \" or '"),
        ("run = x \u2013g", "run: \u2013 is a typographic character; write '-'"),
        ("run = x\u00a0 -F",
         "run: contains an invisible character: no-break space (U+00A0); replace it with a space"),
        ("run = /x y > /log 2>&1 &",
         "warning: run: > is passed to the program as an argument, because no shell runs the command;"
         " remove it, or write run ="
         " /bin/sh -c 'exec /x y > /log 2>&1'"),
        ("check = x &\nrun = x",
         "warning: check: & is passed to the program as an argument, because no shell runs the command;"
         " remove it, or write check = /bin/sh -c 'exec x'"),
        ("run = Q=mail /x",
         "run: 'Q=mail' is a variable assignment, not a program; write environment = Q=mail on its own line"),
        ("run = x $HOME/y",
         "warning: run: $HOME is not expanded, because no shell runs the command;"
         " write its value, or /bin/sh -c '...'"),
        ("address = 192.0.2.255/24",
         "192.0.2.255 is the broadcast address of 192.0.2.0/24; use a host address"),
        ("address = 192.0.2.0/24",
         "192.0.2.0 is the network address of 192.0.2.0/24; use a host address"),
        ("address = 192.0.2.2/24",
         "192.0.2.2 is the address of node beta; use a virtual IP that is not assigned to any machine"),
        ("unit = a.service b.service",
         "unit: 'a.service b.service' is not a valid unit name; write a systemd unit, as in unit ="
         " nginx.service"),
    ],
)  # fmt: skip
def test_pasted_text_shell_syntax_and_bad_addresses_are_reported(
    tmp_path: Path, lines: str, expected: str
) -> None:
    assert wrong(tmp_path, f"service a {{\n{lines}\n}}") == [f"2: {expected}"]


@pytest.mark.parametrize(
    "command",
    [
        "x '>' y",
        'sh -c "exec y > z $A"',
        "find / -exec rm {} ;",
        "find / -exec rm {} ; -print",
        "x -g 'daemon off;'",
        "sh -c 'exec 9>/lock; x && exec y'",
        "sh -c 'exec x | y && z'",
        "sh -c 'exec x \"a; b\" $(c; d)'",
        "x a=1 <none>",
        "x --text='\u201eso\u201c' -1",
        "x a\u2013b it\u2019s",
    ],
)
def test_quoted_or_harmless_special_characters_are_accepted(tmp_path: Path, command: str) -> None:
    assert not wrong(tmp_path, f"service a {{\nrun = {command}\n}}")


def advised(tmp_path: Path, key: str, command: str) -> tuple[str, ...]:
    """Return the words of the command that the warning about a line advises, which must get no warning."""
    other = "run = x\n" * (key != "run")
    (warning,) = wrong(tmp_path, f"service a {{\n{key} = {command}\n{other}}}")
    line = warning.partition("remove it, or write ")[2]
    assert not wrong(tmp_path, f"service a {{\n{line}\n{other}}}")
    return tuple(shlex.split(line.removeprefix(f"{key} = ")))


@pytest.mark.tier("test")
@pytest.mark.parametrize("key", ["run", "check"])
@pytest.mark.parametrize(
    ("command", "status", "output"),
    [
        ("/bin/echo a && /bin/echo b", 0, "a b"),
        ("/bin/echo a && /bin/false", 1, "a"),
        ("/bin/false || /bin/echo b", 0, "b"),
        ("/bin/echo a; /bin/echo b", 0, "a b"),
        ("/bin/echo a ; /bin/echo b > /dev/null", 0, "a"),
        ("cd / && pwd && exit 3", 3, "/"),
        ("echo a | tr a b && echo 'c; /d'", 0, "b c; /d"),
        ("""echo "it's" && printf %s 'a\\b' | wc -c""", 0, "it's 3"),
    ],
)
def test_advised_shell_command_runs_the_whole_line(tmp_path, key, command, status, output):
    result = subprocess.run(advised(tmp_path, key, command), capture_output=True, text=True, check=False)
    assert (result.returncode, result.stdout.split()) == (status, output.split())


def test_advised_shell_is_replaced_by_the_server(tmp_path: Path) -> None:
    assert advised(tmp_path, "run", "/x && /y 'a; /b'")[2] == "/x && exec /y 'a; /b'"


@pytest.mark.parametrize("operator", ["&&", "||", ";"])
def test_exec_before_another_command_is_reported(tmp_path: Path, operator: str) -> None:
    assert wrong(tmp_path, f"service a {{\ncheck = /bin/sh -c 'exec x 2>&1 {operator} y'\nrun = x\n}}") == [
        f"2: warning: check: the command after {operator} never runs, because exec replaces the shell;"
        " remove the first 'exec'"
    ]


def test_address_cannot_be_used_twice(tmp_path: Path) -> None:
    text = "service a {\naddress = 192.0.2.9/24\n}\nservice b {\naddress = 192.0.2.9/25\n}\n"
    assert wrong(tmp_path, text) == [
        f"5: 192.0.2.9 is already used at {tmp_path}/amf.conf:2; give each service its own address"
    ]
    assert wrong(tmp_path, "service a {\nrun = x\naddress = 192.0.2.9/24\ncopies = 2\n}\n") == [
        "4: copies = 2, but each copy needs its own address; list one per copy: address = 192.0.2.9/24 ..."
    ]


def test_attributes_without_effect_give_a_warning(tmp_path: Path) -> None:
    text = """safAmfCluster = shop {
    safAmfNode = alpha {
        saAmfNodeAutoRepair = true
    }
    safApp = a {
        safSg = a {
            saAmfCompInstantiateCmd = /x
            safSu = first {
                saAmfSUHostedByNode = alpha
                saAmfSUFailover = true
                saAmfSUIsExternal = false
                safComp = program { }
            }
        }
    }
}
"""
    assert wrong(tmp_path, text) == [
        "3: warning: saAmfNodeAutoRepair has no effect in this version; remove it",
        "10: warning: saAmfSUFailover has no effect in this version; remove it",
    ]


def test_user_directory_environment_and_limits_are_parsed(tmp_path: Path) -> None:
    found = steps(
        tmp_path,
        """
        environment = A=1 "B=x y"
        user = www-data
        run = x
        run = y
        user = app:web
        directory = /srv/y
        environment = A=2
        environment = C=3
        limits = nofile=65536 core=unlimited LimitNPROC=10:20 memlock=64M
        """,
    )
    x, y = found.values()
    assert (x.user, x.directory, x.env) == ("www-data", "/", (("A", "1"), ("B", "x y")))
    assert (y.user, y.directory, dict(y.env)) == ("app:web", "/srv/y", {"A": "2", "B": "x y", "C": "3"})
    assert y.limits == (
        ("nofile", 65536, 65536), ("core", -1, -1), ("nproc", 10, 20), ("memlock", 64 << 20, 64 << 20),
    )  # fmt: skip


@pytest.mark.parametrize(
    ("line", "expected"),
    [
        ("user = a b", "user: 'a b'; write NAME, or NAME:GROUP"),
        ("directory = srv", "'srv' is a relative path; use an absolute path"),
        ("environment = A", "environment: 'A' is not a variable assignment;"
         " write NAME=VALUE, in quotes if it contains spaces"),
        ("limits = files=1", "limits: unknown limit 'files'; did you mean 'nofile'?"),
        ("limits = nofile=many", "limits: 'nofile=many'; write nofile=1024, 64M or unlimited"),
        ("stop = 5s\nstop = 6s", "duplicate 'stop'; write it once"),
    ],
)  # fmt: skip
def test_invalid_program_options_are_reported(tmp_path: Path, line: str, expected: str) -> None:
    number = 3 + line.count("\n")
    assert wrong(tmp_path, f"service a {{\nrun = x\n{line}\n}}") == [f"{number}: {expected}"]


def test_option_for_another_kind_of_step_is_refused(tmp_path: Path) -> None:
    text = "service a {\nunit = b.service\nuser = c\n}\n"
    write = "set User= with 'systemctl edit b.service'"
    assert wrong(tmp_path, text) == [f"3: 'user' does not apply to the 'unit' step; {write}"]
    text = "service a {\nrun = x\nrun = y\naddress = 192.0.2.9/24\nstop = 5s\n}\n"
    assert wrong(tmp_path, text) == [
        "5: 'stop' does not apply to the 'address' step; move it below a 'run' step"
    ]


def test_missing_user_directory_and_program_give_warnings(tmp_path: Path) -> None:
    text = "service a {\nrun = /bin/true\nuser = no-such\ndirectory = /no/such\ncheck = no-such-check\n}\n"
    (tmp_path / "amf.conf").write_text(text)
    (tmp_path / "corosync.conf").write_text(
        "totem {\n version: 2\n transport: udpu\n}\nquorum {\n provider: corosync_votequorum\n}\n"
        "nodelist {\n node {\n ring0_addr: 127.0.0.1\n name: alpha\n nodeid: 1\n }\n}\n"
        f"system {{\n state_dir: {tmp_path}\n}}\n"
    )
    loaded, _, config = read_configuration(str(tmp_path / "corosync.conf"))
    assert config is not None
    message = [str(one).partition("amf.conf:")[2] for one in loaded.warnings]
    assert [one for one in message if one] == [
        "3: warning: user: there is no user no-such on this node; create it, with the same id on all nodes",
        "4: warning: directory: there is no directory /no/such on this node; create it",
        "5: warning: check: there is no program no-such-check on this node; install it",
    ]


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("", ": warning: this file defines no service; write 'service NAME {', or remove the file"),
        (
            "service a {\nrun = /bin/true\ncheck = /bin/true\nevery = 0s\n}\n",
            ":4: warning: every: 0s is not a valid check interval; using the default of 10 s; write 1s or"
            " more",
        ),
        (
            "service a {\nagent = ocf:a:b\nevery = 0\n}\n",
            ":3: warning: every: 0 is not a valid check interval; using the agent's default interval;"
            " write 1s or more",
        ),
    ],
)
def test_empty_file_and_zero_interval_give_warnings(tmp_path: Path, text: str, expected: str) -> None:
    file = tmp_path / "amf.conf"
    problems = Problems()
    root = parse(text.encode(), str(file), problems)
    build_cluster(root, (), problems)
    assert f"{file}{expected}" in [str(one) for one in problems.warnings]


def test_missing_units_and_devices_are_detected(tmp_path: Path) -> None:
    for name in ("nginx.service", "postgresql@.service"):
        (tmp_path / name).touch()
    places = (str(tmp_path),)
    for unit in ("nginx", "nginx.service", "postgresql@15-main.service", "postgresql@15.2"):
        assert unit_problem(unit, UnitDirectories(places)) == ""
    assert unit_problem("ngnix", UnitDirectories(places)) == "there is no unit ngnix.service on this node"
    assert unit_problem("nginx", UnitDirectories([f"{tmp_path}/no-systemd"])) == ""

    assert device_problem("/dev/no-such0") == "there is no device /dev/no-such0 on this node"
    for device in ("/dev/null", "/dev/vg/made-by-lvm-later", "server:/export", "UUID=17"):
        assert device_problem(device) == ""


def test_units_that_start_at_boot_are_found(tmp_path: Path) -> None:
    """Debian enables the units that it installs, and postgresql.service pulls in each PostgreSQL cluster."""
    cluster = "postgresql.service.wants/postgresql@15-main.service"
    for link in ("multi-user.target.wants/nginx.service", cluster):
        (tmp_path / link).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / link).symlink_to("/nowhere")

    def found(unit: str) -> str:
        return started_at_boot(unit, UnitDirectories([str(tmp_path)]))

    assert [found("nginx.service"), found("postgresql@15-main.service")] == ["nginx.service", ""]
    (tmp_path / "multi-user.target.wants/postgresql.service").symlink_to("/nowhere")
    assert found("postgresql@15-main.service") == "postgresql.service"


def test_mount_takes_the_fields_of_fstab(tmp_path: Path) -> None:
    lines = "run = x\nstart = 5s\nmount = /dev/drbd0 /srv/pg\nmount = UUID=1 /a xfs noatime 0 2"
    found = steps(tmp_path, lines)
    assert [*found] == ["mount", "mount-2", "program"]
    first, second, _ = found.values()
    assert first.mount == ("/dev/drbd0", "/srv/pg", "", "")
    assert (first.times.instantiate, first.check and first.check.argv[-1]) == (300.0, "/srv/pg")
    assert second.mount == ("UUID=1", "/a", "xfs", "noatime")
    made = cluster(tmp_path, "service a {\nmount = /dev/sdb1 /srv\nrun = x\n}")
    assert made.units[0].in_order


@pytest.mark.parametrize(
    ("line", "expected"),
    [
        ("/srv/pg /dev/drbd0", "mount: /dev/drbd0 is not a directory; write mount = /dev/drbd0 /srv/pg"),
        ("/srv", "mount: '/srv'; write mount = DEVICE DIRECTORY [TYPE [OPTIONS]]"),
    ],
)
def test_invalid_mount_lines_are_reported(tmp_path: Path, line: str, expected: str) -> None:
    assert wrong(tmp_path, f"service a {{\nmount = {line}\n}}") == [f"2: {expected}"]


def test_cleanup_is_the_first_step_so_that_it_stops_last(tmp_path: Path) -> None:
    found = steps(tmp_path, "run = x\naddress = 192.0.2.9/24\ncleanup = /sbin/drbdadm secondary r0")
    assert [*found] == ["cleanup", "address", "program"]
    assert found["cleanup"].cleanup == ("/sbin/drbdadm", "secondary", "r0")
    assert wrong(tmp_path, "service a {\nrun = x\ncleanup = a > b\n}")


def test_each_copy_gets_its_own_address(tmp_path: Path) -> None:
    lines = "run = x\naddress = 192.0.2.8/24 192.0.2.9/24 eth1\naddress = fd00::8/64 fd00::9/64\ncopies = 2"
    made = cluster(tmp_path, f"service a {{\n{lines}\n}}")
    assert [one.label for one in made.instances] == ["a-1", "a-2"]
    found = [(one.address, one.device, one.instance) for one in made.units[0].components]
    assert found == [
        ("192.0.2.8/24", "eth1", "a-1"), ("192.0.2.9/24", "eth1", "a-2"),
        ("fd00::8/64", "", "a-1"), ("fd00::9/64", "", "a-2"), ("", "", ""),
    ]  # fmt: skip


def test_without_copies_all_addresses_are_on_one_node(tmp_path: Path) -> None:
    assert [*steps(tmp_path, "address = 192.0.2.8/24 192.0.2.9/24")] == ["address", "address-2"]


def test_with_and_after_link_services(tmp_path: Path) -> None:
    text = "service a {\nrun = x\nwith = b\nafter = b c\n}\nservice b {\nrun = y\n}\nservice c {\nrun = z\n}"
    a, b, c = cluster(tmp_path, text).groups
    assert (a.beside, a.needs) == ((b.number,), (b.number, c.number))
    assert (b.beside, b.needs) == ((), ())


@pytest.mark.parametrize(
    ("first", "second", "expected"),
    [
        ("after = c", "", ["3: after: there is no service 'c'; valid names: a, b"]),
        ("after = b", "after = a", ["3: after = b forms a cycle: a -> b -> a; remove one of these lines"]),
        ("with = a", "", ["3: with = a forms a cycle: a -> a; remove one of these lines"]),
        ("with = b", "after = a", []),
        ("with = b\ncopies = all", "copies = 2",
         ["3: a has more copies than b, but may run only where that runs;"
          " give both services the same number of copies"]),
        ("with = b\ncopies = 2", "copies = all", []),
        ("with = b\nnodes = alpha", "nodes = beta gamma",
         ["3: a cannot run on any node: it has no node in common with b; write nodes = beta gamma"]),
    ],
)  # fmt: skip
def test_invalid_constraints_are_reported(
    tmp_path: Path, first: str, second: str, expected: list[str]
) -> None:
    text = f"service a {{\nrun = x\n{first}\n}}\nservice b {{\nrun = y\n{second}\n}}"
    assert wrong(tmp_path, text) == expected


@pytest.mark.parametrize(
    ("line", "expected"),
    [
        ("vip = 192.0.2.9/24", "'vip' is called 'address' here; write address = 192.0.2.9/24"),
        ("ExecStart = /x", "'ExecStart' is called 'run' here; write run = /x"),
        ("mount: /dev/sdb1 /srv", "'mount: /dev/sdb1 /srv' has no '='; write mount = /dev/sdb1 /srv"),
        ("restart = always",
         "unknown key 'restart': a program that exits is always restarted; remove it"),
    ],
)  # fmt: skip
def test_keys_of_other_systems_get_a_hint(tmp_path: Path, line: str, expected: str) -> None:
    assert wrong(tmp_path, f"service a {{\nrun = x\n{line}\n}}") == [f"3: {expected}"]


def test_huge_number_of_copies_is_refused_quickly(tmp_path: Path) -> None:
    text = f"service a {{\nrun = x\naddress = 192.0.2.9/24\ncopies = {'9' * 40}\n}}"
    assert len(wrong(tmp_path, text)) == 1
