"""The table of neighbours marks what looks worse, and fails only for lost data or a failed program."""

import ast

import pytest

from tests.ordinary.neighbours import table
from tests.ordinary.neighbours.rows import BYSTANDERS, PLACES, ROWS
from tests.ordinary.neighbours.runner import HERE
from tests.ordinary.neighbours.table import Cell

USUAL = [0.002] * 3
SLOW = [0.004] * 3
STALLED = [0.002, 0.002, 1.0]


@pytest.mark.parametrize(
    ("rounds", "lost", "expected"),
    [
        ([USUAL, USUAL, USUAL], 0, ""),
        ([[0.0021] * 3] * 3, 0, ""),
        ([SLOW, SLOW, SLOW], 0, "*"),
        ([SLOW, SLOW, USUAL], 0, "?"),
        ([STALLED, STALLED, USUAL], 0, "*"),
        ([STALLED, USUAL, USUAL], 0, "?"),
        ([USUAL, USUAL, USUAL], 1, "*"),
    ],
)
def test_cell_is_marked_if_it_looks_worse(rounds, lost, expected):
    assert table.mark(Cell(rounds, lost), Cell([USUAL] * 3, 0)) == expected


def results(**changes):
    light = {table.bystander(kind, node): {"seconds": USUAL} for kind in BYSTANDERS for node in PLACES}
    return [{"put": {**light, "putter1@1": {"calls": 1000}, **changes}}]


@pytest.mark.parametrize(
    ("result", "shown", "faults"),
    [
        ({"seconds": SLOW, "lost": 0}, "4.00 / 4 ?", []),
        ({"seconds": USUAL, "lost": 2}, "2.00 / 2 lost 2 *", ["put, round 1: light-job@3 lost 2"]),
        ({"error": "KeyError"}, "failed", ["put, round 1: light-job@3 failed: KeyError"]),
    ],
)
def test_only_a_loss_or_an_error_is_a_fault(result, shown, faults):
    now = results(**{table.bystander("job", 3): result})
    assert shown in table.text(now, results())
    assert table.faults(now) == faults


def test_every_heavy_program_has_a_row():
    tree = ast.parse((HERE / "programs/heavy.py").read_text())
    functions = {node.name for node in tree.body if isinstance(node, ast.FunctionDef) and node.name[0] != "_"}
    assert functions == {role.function for row in ROWS.values() for role in row.roles}
