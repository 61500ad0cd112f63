"""Accessors for the components and the stored state of a simulated node."""

from __future__ import annotations

from contextlib import suppress

from aisexec.journal.recovery import recover
from aisexec.services.data.ckpt.records import PREFIX
from aisexec.services.ledger.codec import decode_file
from aisexec.services.ledger.engine import Ledger
from aisexec.services.ledger.storage import LEDGER_FILE
from aisexec_ipc import kv


def software(cluster, name):
    return cluster.node(name).guard.software


def kernel(cluster, name="alpha"):
    return cluster.node(name).guard.kernel


def executive(simulation, nodeid):
    return simulation.network.nodes[nodeid].executive


def members(cluster, name="beta"):
    return sorted(cluster.node(name).executive.totem.members)


def store_of(cluster, nodeid):
    return cluster.nodes[nodeid].executive.connections.by_socket[kv.SERVICE_NAME]


def ledger(cluster, name):
    return cluster.node(name).executive.services[Ledger.id]


def ledger_of(network, nodeid):
    return network.nodes[nodeid].executive.services[Ledger.id]


def stored(node):
    """Return the ledger on the node's disk, or None if it cannot be decoded."""
    with suppress(ValueError):
        return decode_file(node.disk.load(LEDGER_FILE), node.nodeid)[0]


def checkpoints_on(node):
    return {key: value for key, value in recover(node.disk.read()).entries.items() if key.startswith(PREFIX)}
