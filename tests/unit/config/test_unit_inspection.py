"""How often systemd is asked about units, and what counts without its answer.

tests/drop_in/test_false_alarms.py compares the findings with a real systemd.
"""

from types import SimpleNamespace

import pytest

from aisexec.config import machine, unit_inspection, unit_queries
from aisexec.config.types.prerequisites import Need, Prerequisite
from aisexec.config.unit_inspection import UnitInspection

UNITS = [f"app{number}.service" for number in range(40)]


class Systemd:
    """Shows the same properties for each service. Commands after the first `answers` time out."""

    def __init__(self):
        self.load_state = "loaded"
        self.properties = ""
        self.answers = 1000
        self.commands = 0
        self.now = 0.0

    def show(self, command):
        self.commands += 1
        if self.commands > self.answers:
            self.now += unit_queries.SHOW_TIMEOUT
            return ""
        units = command[command.index("--") + 1 :]
        return "\n\n".join(f"LoadState={self.load_state}\nActiveState=active{self.properties}" for _ in units)


@pytest.fixture
def systemd(tmp_path, monkeypatch):
    fake = Systemd()
    monkeypatch.setattr(unit_queries, "_output_of", fake.show)
    monkeypatch.setattr(unit_queries, "time", SimpleNamespace(monotonic=lambda: fake.now))
    monkeypatch.setattr(unit_inspection, "is_systemd_running", lambda: True)
    monkeypatch.setattr(machine, "UNIT_FILES", [str(tmp_path)])
    monkeypatch.setattr(machine, "UNIT_DIRECTORIES", [str(tmp_path)])
    return fake


def problems(inspection):
    inspection.prefetch(UNITS)
    return [
        unmet.problem
        for unit in UNITS
        for unmet in inspection.findings(unit, Prerequisite(Need.USABLE_UNIT, (unit,)), lambda *_: False)
    ]


def test_many_units_share_the_commands(systemd):
    systemd.properties = "\nUser=gone\nRequires=sysinit.target db.service"
    assert problems(UnitInspection()) == [f"there is no user gone for {unit} on this node" for unit in UNITS]
    assert systemd.commands == 3


def test_units_beyond_the_limit_are_not_asked_about(systemd):
    systemd.properties = "\nUser=gone"
    assert len(problems(UnitInspection(asked_max=7))) == 7
    assert systemd.commands == 2


@pytest.mark.parametrize("answers", [0, 1, 2])
def test_silent_systemd_costs_one_timeout_and_gives_no_finding(systemd, answers):
    systemd.properties = "\nUser=gone\nRequires=setup.service"
    systemd.answers = answers
    assert problems(UnitInspection()) == []
    assert systemd.now == unit_queries.SHOW_TIMEOUT


@pytest.mark.parametrize(("answers", "properties"), [(0, ""), (9, "\nNeedDaemonReload=yes")])
def test_files_count_if_systemd_is_silent_or_has_not_read_them(systemd, tmp_path, answers, properties):
    systemd.answers, systemd.properties = answers, properties
    (tmp_path / "app0.service").symlink_to("/dev/null")
    (tmp_path / "app1.service").write_text("[Service]\nExecStart=/gone\n")
    missing = "there is no program /gone for app1.service on this node"
    assert problems(UnitInspection()) == ["app0.service is masked", missing]


def test_links_show_a_start_at_boot_without_a_command(systemd, tmp_path):
    (tmp_path / "shop.target.wants/app.service").mkdir(parents=True)
    assert UnitInspection(asked_max=0).started_at_boot("app.service") == ""
    (tmp_path / "multi-user.target.wants/shop.target").mkdir(parents=True)
    assert UnitInspection(asked_max=0).started_at_boot("app.service") == "app.service"
    assert systemd.commands == 0


@pytest.mark.parametrize(
    ("other_file", "answers", "is_refused"),
    [
        ("unrelated", 9, True),
        ("unrelated", 0, False),
        ("systemd-sysv-generator", 9, False),
        ("app0.service", 9, False),
    ],
)
def test_init_script_is_refused_only_if_nothing_can_give_it_a_unit(
    systemd, tmp_path, monkeypatch, other_file, answers, is_refused
):
    monkeypatch.setattr(unit_inspection, "INIT_SCRIPTS", str(tmp_path))
    monkeypatch.setattr(unit_inspection, "GENERATORS", [str(tmp_path)])
    systemd.load_state, systemd.answers = "not-found", answers
    for name in ("app0", other_file):
        (tmp_path / name).touch()
    refusal = f"there is no unit app0.service on this node, whose systemd does not run {tmp_path}/app0"
    assert problems(UnitInspection()) == [refusal] * is_refused
