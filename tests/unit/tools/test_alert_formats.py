"""The manual's line for each chat service, against a model of how that service reads a body."""

from __future__ import annotations

import html
import json
import re

import pytest

from aisexec.config.types.cluster import EventKind
from aisexec.services.failover.alerts.commands import Destination, Origin, alert_command
from aisexec.services.failover.alerts.limits import EVENT_TEXT_MAX
from aisexec.services.failover.alerts.messages import Event
from aisexec_tools.aisctl.alert import _deliver
from tests.harness.webhook import documented_alert, serving

pytestmark = pytest.mark.tier("test")

OUTPUT = "ß <!channel> <@U1> @everyone ``` *b* [a](https://example.com) <https://example.com|b> &lt; :x:"


def slack(body, headers):
    (block,) = body["blocks"]
    text = block["text"]
    assert (block["type"], text["type"]) == ("section", "plain_text")
    assert text["emoji"] is body["mrkdwn"] is False
    assert 1 <= len(text["text"]) <= 3000
    assert not re.search("[<>]", body["text"] + text["text"])
    return html.unescape(text["text"])


def code_block(markdown):
    """Mentions, links and emphasis count only outside code."""
    return re.fullmatch("```\n([^`\n]+)\n```", markdown)[1]


def mattermost(body, headers):
    return code_block(body["text"])


def discord(body, headers):
    assert len(body["content"]) <= 2000
    assert (body["allowed_mentions"], body["flags"]) == ({"parse": []}, 1 << 2)
    return code_block(body["content"])


def teams(body, headers):
    (attachment,) = body["attachments"]
    assert (body["type"], attachment["contentType"]) == ("message", "application/vnd.microsoft.card.adaptive")
    card = attachment["content"]
    (block,) = card["body"]
    (run,) = block["inlines"]
    assert (card["type"], block["type"], run["type"]) == ("AdaptiveCard", "RichTextBlock", "TextRun")
    assert float(card["version"]) >= 1.2
    return run["text"]


def ntfy(body, headers):
    assert len(body.encode()) < 4096  # a longer one becomes an attachment
    assert headers["Content-Type"].startswith("text/plain")
    assert headers["Priority"] == "high"
    return body


def failure(text):
    return Event("1", EventKind.SERVICE_FAILED, 1, text, "web", "beta", 2)


SERVICES = pytest.mark.parametrize("shown", [slack, mattermost, discord, teams, ntfy])


@pytest.mark.tier("ci")
@SERVICES
def test_output_of_a_service_arrives_as_text(shown):
    with serving() as hook:
        destination = Destination(documented_alert(shown.__name__, hook.url), "")
        assert _deliver(destination, failure(OUTPUT), Origin("shop", "alpha", {})) == ""
    ((_, headers, body),) = hook.requests
    assert shown(body, headers).replace("'", "`") == f"shop: {OUTPUT}".replace("://", "[:]//")


@SERVICES
@pytest.mark.parametrize("piece", ["&", "://", "\U0001f600"], ids=range(3))
def test_longest_text_fits(shown, piece):
    destination = Destination(documented_alert(shown.__name__, "http://127.0.0.1"), "")
    event = failure((piece * EVENT_TEXT_MAX)[:EVENT_TEXT_MAX])
    request = json.loads(alert_command(destination, event, Origin("shop", "alpha", {}), 1).input)
    body = request["body"] if shown is ntfy else json.loads(request["body"])
    assert len(shown(body, request["headers"])) == EVENT_TEXT_MAX
