"""The manual's examples of a write under a lock keep the data of later holders, on real nodes."""

from __future__ import annotations

import subprocess
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

import libais
from libais import ckpt, lck, linking
from libais.kv import Put
from tests.conftest import need, variant
from tests.harness.config_file import Settings
from tests.harness.inside import bound_to, inside
from tests.harness.node import TIMEOUT
from tests.harness.pages import ROOT, blocks
from tests.harness.shared.cluster.lck import take_away
from tests.harness.shared.cluster.manual_examples import without_stand_ins

pytestmark = pytest.mark.tier("ci")

HELD_WRITE = r"""
#include <saCkpt.h>
#include <stdio.h>

/* Hold the first write back until the input has a line or ends, and print its result. */
static SaAisErrorT held_write(SaCkptCheckpointHandleT checkpoint, SaCkptSectionCreationAttributesT *section,
                              const void *data, SaUint32T size)
{
    static int calls;

    if (++calls == 1) {
        dprintf(1, "has read\n");
        getchar();
    }
    SaAisErrorT result = saCkptSectionCreate(checkpoint, section, data, size);
    if (calls == 1)
        dprintf(1, "%s\n", result == SA_AIS_ERR_TRY_AGAIN ? "try again" : "answered");
    /* A stale retry succeeds, as an overwrite would. Only a new lock and a new read then pass the test. */
    return calls > 1 && result == SA_AIS_ERR_EXIST ? SA_AIS_OK : result;
}
#define saCkptSectionCreate held_write
"""
WRITE = 'result = saCkptSectionCreate(checkpoint, &section, "sold", 4)'


def example(page, word):
    (text,) = (block.text for block in blocks([ROOT / "docs/programming" / page]) if word in block.text)
    return text


def function_of_the_manual(name):
    names = {}
    exec(example("locks.md", f"def {name}("), names)
    return names[name]


@pytest.fixture
def cluster(new_cluster):
    totem = {"token": 1000, "token_coefficient": 0}
    cluster = new_cluster("aaa", Settings(totem=totem, quorum={"provider": "corosync_votequorum"}))
    cluster.start()
    return cluster


def sales_around_an_outage(cluster, directory, source, *, is_in_flight=False):
    """Cut node 1 off between its read and its write, while the others sell. Return each sale's output."""
    need("gcc")
    program = directory / "tickets"
    command = ["gcc", "-x", "c", "-", "-o", program, "-Wall", "-Werror", *linking.cflags(), *linking.libs()]
    subprocess.run(command, input=HELD_WRITE + source, text=True, check=True)
    outputs = [cluster[2].run([program])]
    seller = cluster[1].popen([program], stdin=subprocess.PIPE, stderr=subprocess.STDOUT)
    assert seller.stdout.readline() == "has read\n"
    cluster.partition({1}, {2, 3})
    if is_in_flight:
        print(file=seller.stdin, flush=True)
    outputs += [cluster[nodeid].run([program]) for nodeid in (2, 3)]
    if not is_in_flight:
        cluster.wait_formed((1,))
        print(file=seller.stdin, flush=True)
        assert seller.stdout.readline() == "try again\n"
    cluster.heal()
    outputs.append(seller.communicate(timeout=TIMEOUT)[0])
    outputs.append(cluster[2].run([program]))
    return [output.splitlines()[-1] for output in outputs]


@pytest.mark.parametrize("is_in_flight", [False, variant(True, tier="ci")])
def test_c_example_sells_no_ticket_twice(cluster, tmp_path, is_in_flight):
    sales = sales_around_an_outage(cluster, tmp_path, example("c.md", "tickets"), is_in_flight=is_in_flight)
    assert sales == [f"ticket {number}" for number in range(1, 6)]


def test_repeating_only_the_write_sells_a_ticket_twice(cluster, tmp_path):
    """This planted fault shows that the outage hits the example where it matters."""
    source = example("c.md", "tickets").replace(WRITE, f'while (again("write", {WRITE})) {{}}')
    assert sales_around_an_outage(cluster, tmp_path, source).count("ticket 2") == 2


def test_retry_on_a_handle_ends_when_the_lock_is_lost(cluster):
    has_lock = threading.Event()

    def write_once_cut_off():
        with inside(cluster[1]), lck.Handle(retry_for=TIMEOUT) as locks, locks.exclusive("counter", TIMEOUT):
            has_lock.set()
            cluster.wait_formed((1,))
            ours.section_overwrite("last", b"5")

    with inside(cluster[2]):
        other = bound_to(cluster[2], ckpt.Handle(retry_for=TIMEOUT))
    with other, ThreadPoolExecutor(1) as pool, inside(cluster[1]), ckpt.Handle(retry_for=TIMEOUT) as handle:
        theirs = other.open("counter", ckpt.Attributes(max_sections=2, max_section_size=8), durable=True)
        theirs.section_create("last", b"4")
        ours = handle.open("counter")
        late = pool.submit(write_once_cut_off)
        assert has_lock.wait(TIMEOUT)
        cluster.partition({1}, {2, 3})
        with inside(cluster[2]), lck.Handle(retry_for=TIMEOUT) as majority, majority.exclusive("counter"):
            theirs.section_overwrite("last", b"104")
        assert isinstance(late.exception(TIMEOUT), libais.LockLostError)
        cluster.heal()
        cluster.wait_formed((1, 2, 3))
        assert [ours.read("last"), theirs.read("last")] == [b"104", b"104"]


def test_leader_loop_becomes_a_candidate_again_after_a_stopped_change(cluster):
    tokens = []

    def schedule():
        connection = names["cluster"]
        tokens.append(connection.who_leads("scheduler").number)
        if len(tokens) > 1:
            raise SystemExit
        take_away("scheduler")
        connection.kv.put("plan", "stale")
        pytest.fail("the write has passed")

    names = {"schedule": schedule}
    with inside(cluster[1]), pytest.raises(SystemExit):
        exec(without_stand_ins(example("locks.md", "schedule()")), names)
    assert tokens[0] < tokens[1]


def test_fenced_write_fails_once_a_newer_holder_has_written(cluster):
    with inside(cluster[1]), libais.connect(timeout=TIMEOUT) as first:
        write_fenced = function_of_the_manual("write_fenced")
        assert first.kv.get("invoices/last").value == b"1"
        with first.lock("invoices") as old:
            write_fenced(first, old, Put("invoices/last", "2"))
        with inside(cluster[2]):
            function_of_the_manual("write_fenced")  # the example itself is the newer holder
        with pytest.raises(RuntimeError, match=r"^invoices has a newer holder"):
            write_fenced(first, old, Put("invoices/last", "stale"))
        assert first.kv.get("invoices/last").value == b"3"
