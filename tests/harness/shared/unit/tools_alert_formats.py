"""What tests/unit/tools/test_alert_formats.py shares with other tests."""

from __future__ import annotations

import re

from aisexec.config.types.cluster import WebhookFormat
from tests.harness.failover import described
from tests.harness.pages import ROOT


def documented(name, url):
    """Return the alert of the manual's line for a service, with another server."""
    page = (ROOT / "docs/operating/alerts.md").read_text()
    (line,) = re.findall(rf"`(alert = {name}\+)https?://[^/]+(/\S+)`", page)
    (alert,) = described(f"{url.join(line)}\nservice web {{\n run = /bin/web\n}}\n", 2).alerts
    assert alert.format is WebhookFormat(name)
    return alert
