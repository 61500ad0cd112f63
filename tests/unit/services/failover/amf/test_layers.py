"""The direction of imports between AMF's layers."""

from graphlib import TopologicalSorter

import pytest

from tests.harness.shared.unit.amf_imports import PREFIX, ROOT, imported_names

SOURCES = sorted(ROOT.rglob("*.py"))

BASE = {"model", "names", "limits", "messages", "positions"}
MAY_IMPORT = {
    "__init__": set(),
    "model": set(),
    "limits": set(),
    "names": {"model"},
    "positions": set(),
    "messages": {"names", "positions"},
    "table": BASE,
    "header": {"limits"},
    "named_fields": {"names"},
    "codec": {*BASE, "header", "named_fields"},
    "reports": {"messages"},
    "drivers": {*BASE, "table", "reports"},
    "replica": {*BASE, "table", "reports", "drivers"},
    "runner": {*BASE, "table", "reports", "drivers", "replica"},
    "cluster": {*BASE, "table", "reports", "header", "codec", "drivers", "replica", "runner"},
    "api": {*BASE, "table", "drivers", "runner", "cluster"},
    "health": {*BASE, "table", "runner", "cluster"},
    "admin": {*BASE, "table", "cluster", "health"},
    "routing": {*BASE, "table", "runner", "cluster", "api", "admin"},
    "engine": {
        *BASE, "table", "reports", "header", "codec", "runner", "cluster", "api", "health", "admin",
        "routing",
    },
}  # fmt: skip

each_source = pytest.mark.parametrize("path", SOURCES, ids=lambda path: str(path.relative_to(ROOT)))


@each_source
def test_layer_imports_only_lower_layers(path):
    layer = path.relative_to(ROOT).parts[0].removesuffix(".py")
    names = (name.removeprefix(PREFIX) for name in imported_names(path) if name.startswith(PREFIX))
    assert {name.partition(".")[0] for name in names} <= {layer, *MAY_IMPORT[layer]}


@each_source
def test_no_protocol_hides_a_reference_to_a_higher_layer(path):
    assert "typing.Protocol" not in imported_names(path)


def test_no_two_layers_may_import_each_other():
    TopologicalSorter(MAY_IMPORT).prepare()  # This raises CycleError, which names the cycle.
    assert MAY_IMPORT.keys() >= {path.relative_to(ROOT).parts[0].removesuffix(".py") for path in SOURCES}


def test_only_one_module_knows_the_roles_of_a_replica():
    """All others report a `Change`, or ask a predicate."""
    assert not [path for path in SOURCES if f"{PREFIX}replica.role.Role" in imported_names(path)]
