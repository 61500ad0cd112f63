"""The worked examples of rule CHANGE in docs/internals/ledger.md agree with the code."""

import re
from pathlib import Path

import pytest

from aisexec.services.ledger.changes import next_change
from aisexec.services.ledger.charter import Charter, Voters
from aisexec.services.ledger.decision import decide
from aisexec.services.ledger.facts import Status
from tests.unit.services.ledger.support import absent, both, in_term, witness

PAGE = Path(__file__).parents[4] / "docs/internals/ledger.md"
SECTION = PAGE.read_text().partition("### Worked examples")[2].partition("\n#")[0]
ROWS = [line for line in SECTION.splitlines() if line.startswith("| ") and not line.startswith("| Set ")]


def nodeids(letters):
    return ["ABCDE".index(letter) + 1 for letter in letters.strip(" -")]


def charters(cell):
    return [
        Charter(Voters(tuple((nodeid, 1) for nodeid in nodeids(letters))), int(seconds) * 1000)
        for letters, seconds in re.findall(r"`(\w+)/(\d+)`", cell)
    ]


def test_page_has_examples():
    assert ROWS


@pytest.mark.parametrize("row", ROWS, ids=range(len(ROWS)))
def test_coordinator_chooses_the_documented_set(row):
    before, wishes, not_released, synced, obeying, after, _ = row.strip("|").split("|")
    old, current = charters(before)[0], both(*charters(before))
    statuses = {
        nodeid: Status(
            charters(wish)[0],
            stored=int(nodeid in nodeids(synced)),
            obeys=tuple(
                position
                for position, charter in enumerate(current.each)
                if charter == old or nodeid in nodeids(obeying)
            ),
        )
        for members, wish in (entry.split(":") for entry in wishes.split(","))
        for nodeid in nodeids(members)
    }
    waits = [
        absent(nodeid, until=10.0 if nodeid in nodeids(not_released) else -10.0)
        for nodeid in old.voters.nodes - statuses.keys()
    ]
    facts = in_term(witness(old, *waits, charters=current), statuses)
    facts.ring.statuses = statuses
    assert (next_change(facts, decide(facts, 0.0)) or current) == both(*charters(after))
