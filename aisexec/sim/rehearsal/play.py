"""HANDOFF: the old name of scenario.py."""

from aisexec.sim.rehearsal.scenario import Durations, Scenario
from aisexec.sim.rehearsal.scenario import Setting as Setting
from aisexec.sim.rehearsal.scenario import perform as perform

Habits = Durations  # HANDOFF
Play = Scenario  # HANDOFF
