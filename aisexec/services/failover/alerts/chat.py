"""The requests for chat services. An event's text can quote a program, so none may treat it as markup."""

from __future__ import annotations

from typing import Final

from aisexec.config.types.cluster import EventKind, WebhookFormat
from aisexec.services.failover.alerts.limits import EVENT_TEXT_MAX

_SUPPRESS_EMBEDS: Final = 4
"""Discord's flag for a message without previews."""

_URGENT: Final = frozenset(
    {EventKind.SERVICE_FAILED, EventKind.SERVICE_UNKNOWN, EventKind.NODE_LOST, EventKind.QUORUM_LOST}
    | {EventKind.STORE_FULL, EventKind.CERTIFICATE_EXPIRED}
)


def chat_request(form: WebhookFormat, kind: EventKind, line: str) -> tuple[str, dict[str, str]]:
    """Return the body and the headers that show one line of printable characters."""
    import json  # imported late, because most nodes have no alerts

    # Clients turn a URL into a link even in plain text. Escaped, this length just fits into a Slack block.
    line = line.replace("://", "[:]//")[:EVENT_TEXT_MAX]
    if form is WebhookFormat.NTFY:
        priority = "high" if kind in _URGENT else "default"
        return line, {"Content-Type": "text/plain; charset=utf-8", "Priority": priority}
    return json.dumps(_DOCUMENTS[form](line)), {}


def _slack(line: str) -> dict[str, object]:
    escaped = line.replace("&", "&amp;").replace("<", "&lt;").replace(">", "&gt;")
    section = {"type": "section", "text": {"type": "plain_text", "text": escaped, "emoji": False}}
    # The channel shows the block, and a notification shows `text`.
    return {"text": escaped, "mrkdwn": False, "blocks": [section]}


def _mattermost(line: str) -> dict[str, object]:
    return {"text": _code_block(line)}


def _discord(line: str) -> dict[str, object]:
    return {"content": _code_block(line), "allowed_mentions": {"parse": []}, "flags": _SUPPRESS_EMBEDS}


def _code_block(line: str) -> str:
    """Return Markdown in which nothing is a mention or a link. A backtick could end the block."""
    return "```\n" + line.replace("`", "'") + "\n```"


def _teams(line: str) -> dict[str, object]:
    block = {"type": "RichTextBlock", "inlines": [{"type": "TextRun", "text": line}]}  # it has no Markdown
    card = {"type": "AdaptiveCard", "version": "1.2", "body": [block]}
    attachment = {"contentType": "application/vnd.microsoft.card.adaptive", "contentUrl": None}
    return {"type": "message", "attachments": [attachment | {"content": card}]}


_DOCUMENTS: Final = {
    WebhookFormat.SLACK: _slack,
    WebhookFormat.MATTERMOST: _mattermost,
    WebhookFormat.DISCORD: _discord,
    WebhookFormat.TEAMS: _teams,
}
