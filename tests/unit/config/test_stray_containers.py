"""Which running containers are provably an inactive unit's, and when the engine is asked."""

import json

import pytest

from aisexec.config import stray_containers
from aisexec.config.containers import read_claims, restart_policy

UP = "/usr/bin/docker compose up -d"


def shown(start, stop="/bin/true", **properties):
    commands = {"ExecStart": start, "ExecStop": stop}
    lines = [f"{k}={{ path={c.split()[0]} ; argv[]={c} ; ignore_errors=no }}" for k, c in commands.items()]
    return "\n".join([*lines, *(f"{key}={value}" for key, value in properties.items())])


def labels(project="app", service="web", directory="/nowhere/app", files="compose.yaml", oneoff=False):
    values = {"project": project, "service": service, "oneoff": str(oneoff)}
    values |= {"project.working_dir": directory, "project.config_files": files}
    return {f"com.docker.compose.{key}": value for key, value in values.items()}


class Host:
    """Stands in for systemctl and the engine's client."""

    def __init__(self):
        self.units = {}
        self.states = {"docker.service": "active", "podman-restart.service": "active"}
        """The units that have started since the boot."""
        self.containers = {"web": {}, "web2": {}, "my-web": {}}
        self.calls = []

    def show_state(self, unit):
        state, started_at = self.states.get(unit, "inactive"), int(unit in self.states)
        return f"ActiveState={state}\nJob=\nInactiveExitTimestampMonotonic={started_at}"

    def run(self, program, verb, *words, may_fail=False):
        if program == "systemctl" and "ExecStart" in words[0]:
            return self.units[words[2]]
        if program == "systemctl":
            return "\n\n".join(map(self.show_state, words[2:]))
        self.calls.append((verb, *words))
        if verb == "ps":
            return "\n".join(self.containers)
        found = self.containers.items()
        return json.dumps([{"Id": name, "Name": f"/{name}", "Config": {"Labels": on}} for name, on in found])

    def sweep(self, unit, *others, stops=False):
        self.units["s"] = unit
        return stray_containers.sweep("s", others, stops=stops)


@pytest.fixture
def host(monkeypatch):
    host = Host()
    monkeypatch.setattr(stray_containers, "_run", host.run)
    return host


@pytest.mark.parametrize(
    ("unit", "is_found"),
    [
        (shown("/usr/bin/docker run -itd --restart always -p80:80 -e A=1 --name web nginx"), True),
        (shown("/usr/bin/docker container run --rm --name=${N} nginx", Environment='"A=b c" N=web'), True),
        (shown("/usr/bin/docker start -a web", User="alice"), True),
        (shown("/usr/bin/podman start web"), True),
        (shown("/opt/up", "/bin/sh -c docker stop -t 5 web > my-web; docker rm --force web"), True),
        (shown("/usr/bin/docker run -e A=b c --name web nginx", "/usr/bin/docker stop web"), True),
        (shown("/usr/bin/docker run nginx --name web"), False),
        (shown("/usr/bin/docker run --name we nginx"), False),
        (shown("/usr/bin/docker run --name $web nginx"), False),
        (shown("/usr/bin/docker exec web start"), False),
        (shown("/usr/bin/docker -H tcp://other run --name web nginx"), False),
        (shown("/usr/bin/docker run --name web nginx", Environment="DOCKER_HOST=ssh://other"), False),
        (shown("/usr/bin/env DOCKER_CONTEXT=other docker start web"), False),
        (shown("/usr/bin/podman start web", User="alice"), False),
        (shown("/usr/bin/runuser -u alice -- podman start web"), False),
        (shown("/opt/up", "/opt/down"), False),
    ],
)
def test_container_is_found_by_its_exact_name_on_the_local_engine(host, unit, is_found):
    assert host.sweep(unit, stops=True) == ["web"] * is_found
    assert [call for call in host.calls if call[0] == "stop"] == [("stop", "web")] * is_found


@pytest.mark.parametrize(
    ("start", "stop", "found"),
    [
        ("docker run -d --name web nginx; docker kill --signal=HUP web2", "docker stop web", ["web"]),
        ("docker stop web2; /opt/up", "exec docker stop web", ["web"]),
        ("docker start web2 && docker run --name web nginx", "sudo -u bob docker kill web", ["web"]),
        ("/opt/up", "docker stop web web2; docker start web2", ["web"]),
        ("docker run --name web nginx", "docker stop $(cat web2 )", ["web"]),
        ("docker stop web2; /opt/up", "/opt/down; docker start web2", []),
        ("docker start web2 && exec /opt/app", "/opt/down", []),
        ("docker start web2; docker start web", "/opt/down", []),
        ("ssh other docker start web2", "/opt/down", []),
        ("/opt/up", "docker kill -s HUP web2; docker kill -sHUP web2; docker kill --signal=1 web2", []),
        ("/opt/up", "ssh other docker stop web2", []),
        ("/opt/up", "ssh other 'sync; docker stop web2'", []),
        ("/opt/up", "echo docker stop web2", []),
        ("/opt/up", "docker exec web docker stop web2", []),
    ],
)
def test_container_that_a_unit_only_mentions_is_left_alone(host, start, stop, found):
    assert host.sweep(shown(f"/bin/sh -c {start}", f"/bin/sh -c {stop}")) == found


@pytest.mark.parametrize(
    ("start", "stop", "found"),
    [
        ("up -d", "down", ["db", "web"]),
        ("up -d", "stop web", ["web"]),
        ("up -d web", "down", ["web"]),
        ("up -d web db", "stop web", ["web"]),
        ("up -d $UNKNOWN", "down", []),
        ("--profile a up -d", "down", []),
        ("stop db", "up -d db", []),
    ],
)
def test_service_of_a_project_must_be_both_started_and_stopped(host, start, stop, found):
    host.containers = {name: labels(service=name) for name in ("web", "db")}
    commands = (f"/usr/bin/docker compose {words}" for words in (start, stop))
    assert host.sweep(shown(*commands, WorkingDirectory="/nowhere/app")) == found


WEB = "services:\n\n  web:\n    image: a  # profiles: none\n    depends_on:\n      db: {}\n"


@pytest.mark.parametrize(
    ("text", "services", "found"),
    [
        (f"{WEB}  db:\n    image: b\n", "", ["db", "web"]),
        (f"{WEB}\n# Only by hand.\n  'db':\n    image: b\n\n    profiles:\n    - debug\n", "", ["web"]),
        (f"{WEB}  db: {{image: b, profiles: [debug]}}\n", "db", ["db"]),
        (f"x-tool: &tool\n  profiles: [debug]\n{WEB}  db:\n    <<: *tool\n", "", ["web"]),
        (f"x-all: &all\n  image: b\n{WEB}  db:\n    <<: *all\n", "", ["db", "web"]),
        (f"{WEB}  db:\n    extends:\n      service: db\n      file: tools.yaml\n", "", ["web"]),
        (f"include: [tools.yaml]\n{WEB}volumes:\n  db:\n", "", ["web"]),
        ('{"services": {"web": {}, "db": {"profiles": ["debug"]}}}', "", []),
    ],
)
def test_service_with_a_profile_is_left_alone_unless_it_is_named(host, tmp_path, text, services, found):
    (tmp_path / "compose.yaml").write_text(text)
    host.containers = {name: labels(service=name, directory=str(tmp_path)) for name in ("web", "db")}
    start = f"/usr/bin/docker compose -p app up -d {services}"
    assert host.sweep(shown(start, WorkingDirectory=tmp_path)) == found


def test_shared_container_is_left_alone_while_a_unit_that_starts_it_is_active(host):
    host.units["other"] = shown("/bin/sh -c docker start web web2", "/usr/bin/docker stop web2")
    host.states["other"] = "active"
    assert host.sweep(shown("/usr/bin/docker start --attach web"), "other") == []


@pytest.mark.parametrize(
    ("start", "container", "is_found"),
    [
        (UP, labels(), True),
        (UP, labels(project="named-in-its-file"), True),
        ("/usr/bin/docker-compose -f a.yml -f b.yml up", labels(files="a.yml,/nowhere/app/b.yml"), True),
        ("/bin/docker compose -f /nowhere/b/a.yml up", labels(directory="/nowhere/b", files="a.yml"), True),
        ("/bin/sh -c cd ../b && docker compose up", labels(directory="/nowhere/b"), True),
        ("/usr/bin/docker compose --profile a up -d --timeout 5 web", labels(), True),
        (UP, labels(directory="/nowhere/else/app"), False),
        (UP, labels(files="monitoring.yaml"), False),
        (UP, labels(oneoff=True), False),
        (UP, {}, False),
        (f"{UP} db", labels(), False),
        ("/usr/bin/docker compose -p staging up", labels(), False),
        ("/usr/bin/env COMPOSE_PROJECT_NAME=staging docker compose up", labels(), False),
        ("/usr/bin/docker compose --profile a up", labels(), False),
    ],
)
def test_project_is_found_by_its_labels_without_its_directory(host, start, container, is_found):
    host.containers = {"app-web-1": container}
    assert host.sweep(shown(start, WorkingDirectory="/nowhere/app")) == ["app-web-1"] * is_found


@pytest.mark.parametrize(
    ("text", "variables", "name"),
    [("services:", "", "myapp"), ("name: 'a'", "", "a"), ("name: a", 'COMPOSE_PROJECT_NAME="b"', "b")],
)
def test_other_projects_from_the_same_files_are_left_alone(host, tmp_path, text, variables, name):
    directory = tmp_path / "My.App"
    directory.mkdir()
    (directory / "compose.yaml").write_text(text)
    (directory / ".env").write_text(variables)
    host.containers = {one: labels(one, directory=str(directory)) for one in ("myapp", "a", "b")}
    assert host.sweep(shown(UP, WorkingDirectory=directory)) == [name]


def test_containers_of_active_units_are_left_alone(host):
    host.containers = {name: labels(service=name) for name in ("web", "db")}
    host.units["other"] = shown(f"{UP} db", WorkingDirectory="/nowhere/app")
    unit = shown(UP, WorkingDirectory="/nowhere/app")
    assert host.sweep(unit, "other") == ["db", "web"]
    host.states["other"] = "activating"
    assert host.sweep(unit, "other") == ["web"]
    host.states["s"] = "active"
    assert host.sweep(unit, "other") == []


@pytest.mark.parametrize("state", ["inactive", "failed", "activating", "deactivating"])
def test_engine_that_is_not_active_is_not_called(host, state):
    host.states["docker.service"] = state
    assert (host.sweep(shown("/usr/bin/docker start web")), host.calls) == ([], [])


@pytest.mark.parametrize("state", ["active", "failed", "inactive"])
def test_podman_is_called_only_once_its_restart_policies_have_been_applied(host, state):
    unit = shown("/usr/bin/podman start web")
    del host.states["podman-restart.service"]
    assert (host.sweep(unit), host.calls) == ([], [])
    host.states["podman-restart.service"] = state
    assert host.sweep(unit) == ["web"]


@pytest.mark.parametrize("policy", ["always", "unless-stopped", "on-failure", "no"])
def test_restart_policy_is_read_from_the_command_and_from_the_file(tmp_path, policy):
    (tmp_path / "compose.yml").write_text(f'  a:\n    # restart: always\n    restart: "{policy}"\n')
    for start in (UP, f"/usr/bin/docker run --restart={policy} nginx"):
        found = restart_policy(read_claims(shown(start, "/bin/docker stop a", WorkingDirectory=tmp_path)))
        assert policy in found if policy != "no" else not found
