"""The table of a ring's stages."""

from itertools import product
from pathlib import Path

from aisexec.services.ledger import stages
from aisexec.services.ledger.stages import TRANSITIONS, Event, Stage
from tests.harness.shared.unit.amf_imports import imported_names
from tests.unit.services.ledger.support import stage_after

HISTORIES = [events for length in range(5) for events in product(Event, repeat=length)]
"""Three events reach any stage, so these histories try each event in each stage."""


def test_each_stage_is_reached():
    assert {stage_after(*events)._stage for events in HISTORIES if len(events) <= 3} == set(Stage)


def test_broken_ring_never_acts_again():
    for events in HISTORIES:
        stage = stage_after(*events)
        assert stage.is_broken == (Event.RING_BROKE in events), events
        is_active = stage.has_term or stage.has_early_term or stage.is_decided or stage.may_propose
        assert not (stage.is_broken and is_active), events


def test_ring_remembers_its_synchronisation_and_its_early_term():
    for events in HISTORIES:
        stage = stage_after(*events)
        assert stage.is_synchronised == (Event.SYNCHRONISED in events), events
        assert stage.has_agreed == (stage.is_synchronised or Event.EARLY_TERM_BEGAN in events), events


def test_last_message_to_a_synchronised_ring_decides_whether_it_has_a_term():
    for events in HISTORIES:
        if Event.SYNCHRONISED in events and Event.RING_BROKE not in events:
            stage = stage_after(*events)
            later = events[events.index(Event.SYNCHRONISED) :]
            verdicts = [event for event in later if event in (Event.TERM_OPENED, Event.TERM_ENDED)]
            assert stage.is_decided == bool(verdicts), events
            assert stage.has_term == (verdicts[-1:] == [Event.TERM_OPENED]), events
            assert not (verdicts and stage.has_early_term), events


def test_only_a_new_ring_gets_an_early_term():
    ways = [way for way, stage in TRANSITIONS.items() if stage is Stage.EARLY_TERM]
    assert ways == [(Stage.SYNCHRONISING, Event.EARLY_TERM_BEGAN)]


def test_coordinator_has_one_message_in_flight_even_if_the_stage_changes():
    stage = stage_after(Event.EARLY_TERM_BEGAN)
    stage.on_proposal_sent()
    stage.apply(Event.SYNCHRONISED)
    assert not stage.may_propose
    stage.on_proposal_delivered()
    assert stage.may_propose


def test_only_the_engine_reports_events_and_no_other_module_names_a_stage():
    imports = {path.name: set(imported_names(path)) for path in Path(stages.__file__).parent.glob("*.py")}
    assert [file for file, names in imports.items() if f"{stages.__name__}.Event" in names] == ["engine.py"]
    assert not [file for file, names in imports.items() if f"{stages.__name__}.Stage" in names]
