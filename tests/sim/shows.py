"""HANDOFF: the old name of mutation_plans.py."""

from tests.sim.mutation_plans import EVENTS_MAX, SHOWS, plans, property_of, small_plan  # noqa: F401
