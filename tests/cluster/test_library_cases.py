"""Uses of the library that are easy to write, and must be neither slow nor obscure."""

from __future__ import annotations

import gc
import select
import threading
from unittest import mock

import pytest

import libais
from aisexec_ipc.addresses import using_directory
from aisexec_ipc.kv import ListLeases
from aisexec_tools.testing import dev_node
from libais import ckpt, cpg
from libais.errors import NoResourcesError
from tests.harness.config_file import Settings
from tests.harness.inside import inside
from tests.harness.wait import wait_until

pytestmark = pytest.mark.tier("ci")

TIMEOUT = 60.0
SNAPSHOT = bytes(range(256)) * (60_000_000 // 256)


@pytest.fixture(scope="module")
def node():
    with dev_node() as node, node.selected():
        yield node


@pytest.fixture
def cluster(node):
    with libais.connect(timeout=TIMEOUT) as cluster:
        yield cluster


@pytest.fixture(params=["settings", "mapping"])
def dictionary(request, cluster):
    name = request.node.name
    if request.param == "settings":
        yield cluster.settings(name, durable=False)
    else:
        with ckpt.Handle(retry_for=TIMEOUT) as handle:
            yield handle.mapping(name)


def requests_of(action):
    once = ckpt.Handle._request_once
    with mock.patch.object(ckpt.Handle, "_request_once", autospec=True, side_effect=once) as sent:
        action()
    return sent.call_count


def test_inherited_methods_of_a_dictionary_are_linear(dictionary):
    content = {f"key{number}": b"%d" % number for number in range(1000)}
    dictionary.update(content)
    assert requests_of(lambda: dict(dictionary.items())) < 10
    assert requests_of(lambda: b"absent" in dictionary.values()) < 10
    assert dictionary == content
    assert sorted(dictionary.values()) == sorted(content.values())
    assert ("key1", b"1") in dictionary.items()
    assert "key1" in dictionary
    assert requests_of(dictionary.popitem) == 2
    assert requests_of(dictionary.clear) < 20
    assert len(dictionary) == 0
    with pytest.raises(KeyError):
        dictionary.popitem()


def test_new_key_takes_one_request(dictionary):
    assert requests_of(lambda: dictionary.__setitem__("new", b"value")) == 1
    assert dictionary.popitem() == ("new", b"value")


def test_clear_deletes_keys_that_exceed_one_request_or_are_no_text(node):
    with ckpt.Handle(retry_for=TIMEOUT) as handle:
        mapping = handle.mapping("long keys", ckpt.Attributes(max_sections=300, max_section_id_size=4096))
        mapping.update({(b"\xff%d" % number).ljust(4096): b"" for number in range(300)})
        assert requests_of(mapping.clear) < 20
        assert len(mapping) == 0


def test_one_key_is_no_list_of_keys(dictionary):
    with pytest.raises(TypeError, match=r"expects a list of keys.*\['alice'\]"):
        dictionary.snapshot("alice")


def test_max_keys_must_be_an_integer(cluster):
    with pytest.raises(TypeError, match="max_keys must be an integer"):
        cluster.settings("float", max_keys=1e5)


def test_error_and_log_name_the_limit_of_sections(new_cluster):
    nodes = new_cluster("a", Settings(extra="ckpt {\n    sections: 10\n}\n"))
    nodes.start()
    with using_directory(None), inside(nodes[1]), libais.connect(timeout=TIMEOUT) as cluster:
        settings = cluster.settings("many", durable=False, max_keys=1_000_000)
        with pytest.raises(NoResourcesError, match=r"ckpt\.sections"):
            settings.update({str(number): b"" for number in range(11)})
    nodes[1].log.wait_for(r"have reached ckpt\.sections \(10\)", TIMEOUT)


def test_receiving_thread_can_send_a_large_snapshot(cluster):
    group = cluster.group("snapshot")
    group.get(TIMEOUT)
    for message in (b"before", SNAPSHOT, b"after"):
        group.send(message)
    assert [group.get(TIMEOUT).message for _ in range(3)] == [b"before", SNAPSHOT, b"after"]


def test_descriptor_stays_readable_for_events_that_a_sender_has_read(node):
    with cpg.Handle(retry_for=TIMEOUT) as handle:
        handle.join("ahead")
        assert select.select([handle], [], [], TIMEOUT)[0]
        handle._read_ahead()
        assert handle._ahead.messages
        assert select.select([handle], [], [], 0)[0]
        assert cpg.ConfigChange in map(type, list(handle.events(0)))
        assert not handle._ahead.messages


def test_dropped_connections_are_closed_unless_they_hold_something(cluster):
    held = libais.connect().lock("held")
    libais.connect().kv.lease(600)
    libais.connect().group("joined")
    settings = libais.connect().settings("kept")
    store = libais.connect().kv
    cluster.queue("jobs").put(b"job")
    job = libais.connect().queue("jobs").get(TIMEOUT)

    def connections():
        return sum(thread.name == "libais.connection" for thread in threading.enumerate())

    gc.collect()
    before = connections()
    for _ in range(20):
        libais.connect().settings("dropped")["key"] = b"value"
    gc.collect()
    libais.connect().close()
    wait_until(lambda: connections() <= before, TIMEOUT, "the threads of the dropped connections exit")

    with pytest.raises(TimeoutError):
        cluster.lock("held", 0)
    assert len(cluster.kv.call(ListLeases()).result.leases) == 1
    assert len(cluster.group("other")._link.current().membership_get("joined")) == 1
    settings["key"] = b"value"
    store.put("key", b"value")
    job.ack()
    held.release()


def test_connection_knows_its_node(cluster):
    assert [cluster.nodeid()] == [member.nodeid for member in cluster.members()]


def test_dropped_connection_stays_while_its_lost_lock_is_unreleased(node):
    lock = libais.connect(on_lost=lambda loss: None).lock("lost")
    node.restart()
    assert lock.wait_lost(TIMEOUT)
    gc.collect()
    libais.connect().close()
    assert not lock._session.closed
    lock.release()
    libais.connect().close()
    assert lock._session.closed
