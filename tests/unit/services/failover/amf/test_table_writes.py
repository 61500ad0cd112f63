"""Only table/ writes the table, so that the replay of recorded inputs runs every rule that changes it."""

import ast
import re

import pytest

from tests.harness.shared.unit.amf_imports import PREFIX, ROOT, imported_names

OUTSIDE = [path for path in sorted(ROOT.parent.rglob("*.py")) if ROOT / "table" not in path.parents]
MUTATOR = re.compile(
    r"add|append|clear|discard|drop|extend|insert|pop|popitem|put|remove|setdefault|sort|\w*update"
    r"|reset|record|mark_group|mark_related|mark_all_groups"
)


def is_in_table(node, aliases):
    """Return True if an expression stands for the table, or for a part of it."""
    match node:
        case ast.Name(name):
            return name == "table" or name in aliases
        case ast.Attribute(owner, name):
            return name in ("table", "_table") or is_in_table(owner, aliases)
        case ast.Subscript(owner) | ast.Call(ast.Attribute(owner, "get" | "values" | "items")):
            return is_in_table(owner, aliases)
    return False


def aliases_in(function):
    """Return the local variables that a function binds to parts of the table."""
    aliases = set()
    for node in ast.walk(function):
        match node:
            case ast.Assign([ast.Tuple(targets)], ast.Tuple(values)):
                bindings = zip(targets, values, strict=False)
            case ast.Assign([target], value) | ast.For(target, value) | ast.NamedExpr(target, value):
                bindings = [(name, value) for name in getattr(target, "elts", [target])]
            case _:
                continue
        for target, value in bindings:
            if isinstance(target, ast.Name) and is_in_table(value, aliases):
                aliases.add(target.id)
    return aliases


def writes(source):
    if "table" not in source:  # Every alias begins with that name, and the search is slow.
        return
    for function in (node for node in ast.walk(ast.parse(source)) if isinstance(node, ast.FunctionDef)):
        aliases = aliases_in(function)
        for node in ast.walk(function):
            if isinstance(node, ast.Attribute | ast.Subscript) and is_in_table(node.value, aliases):
                is_mutator = MUTATOR.fullmatch(getattr(node, "attr", ""))
                if is_mutator or not isinstance(node.ctx, ast.Load):
                    yield f"{node.lineno}: {ast.unparse(node)}"


@pytest.mark.tier("ci")
def test_no_other_package_writes_the_table():
    assert [f"{path}:{write}" for path in OUTSIDE for write in writes(path.read_text())] == []


def test_no_other_package_calls_the_single_updates():
    internal = f"{PREFIX}table.updates", f"{PREFIX}table.assignments"
    assert [path for path in OUTSIDE for name in imported_names(path) if name.startswith(internal)] == []


@pytest.mark.parametrize(
    "statement",
    [
        "before, table.mismatched = 1, 2",
        "self._status.table.leftover_nodes.discard(1)",
        "table.leftover_nodes &= present",
        "del self.table.awaited_leftovers[1]",
        "state = table.units[1]; state.fault = ''",
        "for node in table.nodes.values(): node.ready = False",
    ],
)
def test_write_is_found(statement):
    assert list(writes(f"def function():\n    {statement}"))
