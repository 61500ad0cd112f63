"""Prints the digest, fingerprint and component keys of amf.conf texts, for any release that runs this file.

It reads a JSON list of texts, and writes a JSON list with null for each text that is refused.
"""

import json
import re
import sys

from aisexec.config.amf.grammar import parse
from aisexec.config.amf.load import build_cluster
from aisexec.config.model import Node
from aisexec.config.problems import Problems
from aisexec.config.types.canonical import key_of
from aisexec.services.configuration.definitions.document import document_of


def cluster_of(text):
    """Parse a text for three nodes and those that it names. Return None unless it defines a valid service."""
    lines = re.findall(r"(?m)(?:^\s*nodes|safAmfNode|saAmfSUHostedByNode) *=([\w .,-]+)", text)
    names = dict.fromkeys(["alpha", "beta", "gamma", *re.findall(r"[a-z][\w.-]*", " ".join(lines))])
    nodes = [Node(number, f"192.0.2.{number}", name) for number, name in enumerate(names, start=1)]
    problems = Problems()
    cluster = build_cluster(parse(text.encode(errors="replace"), "amf.conf", problems), nodes, problems)
    return cluster if cluster.groups else None


def identity_of(text):
    if (cluster := cluster_of(text)) is None:
        return None
    keys = [key_of(one) for unit in cluster.units for one in unit.components]
    return [cluster.digest, document_of(cluster).fingerprint.hex(), keys]


if __name__ == "__main__":
    json.dump([identity_of(text) for text in json.load(sys.stdin)], sys.stdout)
