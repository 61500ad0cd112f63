"""The settings and services that many simulated tests use."""

from aisexec.config.types.quorum import QuorumOptions
from aisexec.icmap import text

FENCE = {"amf.fence": text("/usr/local/sbin/power-off")}
TWO = QuorumOptions(expected_votes=2, two_node=True, wait_for_all=True)
WEB = "service web {\n run = /usr/sbin/nginx\n}\n"
DB = "service db {\n run = /usr/bin/db\n}\n"
