"""A simulated cluster that distributes changes of amf.conf to its nodes."""

from __future__ import annotations

from dataclasses import replace

from aisexec.config.types.cluster import NOTHING
from aisexec.config.types.options import AMF_CONF
from aisexec.services.configuration.distribution.engine import Distribution
from aisexec.services.configuration.distribution.messages import (
    Change,
    File,
)
from tests.harness.failover import Failover, described
from tests.harness.shared.sim.configurations import DB


def write(node, text):
    """Edit a node's amf.conf by hand."""
    node.config_files.texts = texts = {AMF_CONF: text}
    node.options = replace(node.config_files.interpret(node.options, texts), files=texts)


def make(count=3):
    cluster = Failover(DB, count)
    for nodeid, node in cluster.nodes.items():

        def interpret(options, texts, nodeid=nodeid):
            text = texts.get(AMF_CONF)
            if text and f"# invalid on {nodeid}" in text:
                raise ValueError("amf.conf:2: run: there is no program /usr/bin/db on this node")
            return replace(options, amf=described(text, count) if text else NOTHING)

        node.config_files.interpret = interpret
        node.options = replace(node.options, authenticated=True, encrypted=True)
        write(node, DB)
    return cluster


def started(cluster=None):
    cluster = (cluster or make()).start()
    assert cluster.runs("db", "alpha")
    cluster.pass_time(1)
    return cluster


def service(node):
    return node.executive.services[Distribution.id]


def request(node, text, **more):
    answers = []
    service(node).change(Change((File(AMF_CONF, text),), **more), answers.append)
    node.carry_out()
    return answers


def apply(cluster, text, at="alpha", **more):
    answers = request(cluster.node(at), text, **more)
    assert cluster.wait(lambda: answers, 40.0)
    return answers[0]
