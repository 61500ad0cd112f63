"""Services find their replica records and their agents' attributes by their data."""

import pytest

from aisexec.services.failover.amf.table.attributes import (
    AttributeKey,
    Attributes,
    pack_persistent,
    unpack_attributes,
)
from aisexec.services.failover.amf.table.data_sets import description_key
from aisexec.services.failover.amf.table.data_updates import assign_records
from aisexec.services.failover.amf.table.replica_record import record_key
from aisexec.services.failover.amf.table.restored import restored_attributes
from aisexec.services.failover.amf.table.state import Table
from tests.harness.failover import described

NOW = 2 * 10**18
NEW, UNCLEAR = {1, 2}, set()


def service(name, port, nodes="alpha beta", mount=""):
    steps = f"mount = {mount} /srv\n" * bool(mount) + f"agent = ocf:heartbeat:pgsql port={port}\n"
    return f"service {name} {{\n{steps}standby = all\nnodes = {nodes}\n}}\n"


def load(attributes, *services):
    """Return the current replicas of each service."""
    table = Table(described("".join(services), 4), present=frozenset({1, 2, 3, 4}))
    table.attributes = attributes
    assign_records(table, NOW)
    before = dict(attributes)
    assign_records(table, NOW)
    assert attributes == before
    return {group.label: table.replica_record(group).current for group in table.cluster.groups}


def status(name):
    return AttributeKey(1, f"{name}.pgsql-data-status", True)


@pytest.fixture
def attributes():
    """The attributes after an upgrade from release 1.6.0."""
    found = Attributes()
    for nodeid, name in enumerate(("db", "my-db"), start=1):
        found.put(record_key(name), f"[{nodeid}, [{nodeid}], [{nodeid}], false]", 5)
        found.put(status(name), name, 5)
    assert load(found, service("db", 1), service("my-db", 2)) == {"db": {1}, "my-db": {2}}
    return found


@pytest.mark.parametrize(
    ("services", "expected"),
    [
        ([service("db", 2), service("my-db", 1)], {"db": {2}, "my-db": {1}}),
        ([service("db", 3)], {"db": {1}}),
        ([service("pg", 1, "beta gamma")], {"pg": {1}}),
        ([service("pg", 1, "gamma delta")], {"pg": {3, 4}}),
        ([service("pg", 1, mount="/dev/sdb")], {"pg": UNCLEAR}),
        ([service("a", 1), service("b", 1)], {"a": UNCLEAR, "b": UNCLEAR}),
        ([service("db", 1), service("b", 1)], {"db": {1}, "b": UNCLEAR}),
        ([service("db", 1), service("my-db", 2), service("b", 3)], {"db": {1}, "my-db": {2}, "b": NEW}),
    ],
)
def test_match(attributes, services, expected):
    assert load(attributes, *services) == expected


def test_former_parameters_are_not_taken_for_new_data(attributes):
    changed = service("db", 3), service("my-db", 2)
    load(attributes, *changed)
    assert load(attributes, *changed, service("old", 1))["old"] == UNCLEAR


def test_attributes_follow_a_rename_a_late_write_and_an_exchange_of_names(attributes):
    def values(first, second):
        load(attributes, service(first, 1), service(second, 2))
        return [attributes.value(status(name)) for name in ("db", "my-db", "pg")]

    assert values("pg", "my-db") == [None, "my-db", "db"]
    attributes.put(status("db"), "late", 50, if_newer=True)
    assert values("pg", "my-db") == [None, "my-db", "late"]
    assert values("db", "my-db") == ["late", "my-db", None]
    assert values("my-db", "db") == ["my-db", "late", None]


@pytest.mark.parametrize("has_record", [False, True])
@pytest.mark.parametrize("is_lost", [False, True])
def test_restore_after_a_rename(attributes, is_lost, has_record):
    load(attributes, service("pg", 1))
    file = pack_persistent(attributes)
    restored = restored_attributes(b"" if is_lost else file, file if has_record else b"", ["pg"], NOW)
    for key, attribute in unpack_attributes(restored).items():
        attributes.put(key, *attribute, if_newer=True)
    assert load(attributes, service("pg", 1)) == {"pg": UNCLEAR if is_lost else {1}}


@pytest.mark.parametrize("text", ["", "7", "{}", "[1,2,3,4,5,6,7,8,9]", "[" * 4000], ids=len)
def test_record_with_a_damaged_description_belongs_to_its_name(attributes, text):
    attributes.put(description_key("db"), text, NOW)
    assert load(attributes, service("db", 1)) == {"db": {1}}
