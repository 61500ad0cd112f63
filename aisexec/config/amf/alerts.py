"""Parse `alert = ...` lines and `alert NAME { ... }` blocks.

Their values can be secrets, and users other than root can read the errors of a reload. So no message here
repeats a URL, a header, a recipient, a variable or an argument.
"""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from dataclasses import replace
from typing import Final
from urllib.parse import urlsplit

from aisexec.config.amf.building import Builder, suggest
from aisexec.config.amf.check_options import duration, user
from aisexec.config.amf.commands import argv
from aisexec.config.amf.grammar import Block, Item
from aisexec.config.problems import Problems, Where
from aisexec.config.types.cluster import Alert, EventKind, WebhookFormat

DESTINATIONS_MAX: Final = 32
"""The most webhooks and commands in a file. A command counts once for each of its recipients."""
ALERT_TEXT_MAX: Final = 8192
"""The most bytes in the values of one alert, which have to fit into one request to the guard."""

SINGLE: Final = ("run", "webhook", "events", "timeout", "user", "timestamp_format")
REPEATED: Final = ("recipient", "environment", "header")
ONLY_WITH: Final = {"recipient": "run", "timestamp_format": "run", "header": "webhook"}

_NAME: Final = re.compile(r"[\w.-]{1,64}", re.ASCII)
_WORD: Final = re.compile(r"\w{0,32}")
_URL: Final = re.compile(r"""["']?[\w+]+://""")
_MAIL_ADDRESS: Final = re.compile(r"[^@/]+@[^/]+")
_FORMAT: Final = re.compile(r"(\w+)\+(?=\w+://)")
_HEADER: Final = re.compile(r"([A-Za-z0-9-]+):\s*([ -~]+)")
_VARIABLE: Final = re.compile(r"([A-Za-z_]\w*)=(.*)", re.ASCII | re.DOTALL)

MAIL_ADVICE: Final = "to send mail, write an alert block with run = MAIL_SCRIPT and recipient = ADDRESS"


def is_alert_line(item: Item) -> bool:
    """Return True if a line is an alert, or a mistyped one that must not be quoted."""
    return item.key.startswith(("alert", "webhook")) or "://" in item.key


def alerts_of(root: Block, builder: Builder) -> tuple[Alert, ...]:
    """Return the alerts of a file. Those of single lines are named alert-1, alert-2 and so on."""
    problems, blocks = builder.problems, []
    for number, item in enumerate(filter(is_alert_line, root.items), start=1):
        if item.key == "alert":
            line = item._replace(key="webhook" if _URL.match(item.value) else "run")
            blocks.append(Block("alert", f"alert-{number}", item.where, [line]))
        else:
            problems.error(item.where, "this line is not an alert", "write alert = URL, or alert = COMMAND")
    blocks += root.named("alert")
    alerts = tuple(filter(None, (_alert(block, builder) for block in blocks)))
    if sum(len(one.recipients) or 1 for one in alerts) > DESTINATIONS_MAX:
        what = f"there are more than {DESTINATIONS_MAX} alerts and recipients"
        problems.error(blocks[-1].where, what, "use a mailing list, or one webhook that forwards")
    has_secret = any(one.url or one.recipients or one.env for one in alerts)
    if has_secret and builder.machine.is_public(root.where.file):
        what = "all users can read this file, and its alerts may contain secrets"
        problems.warning(root.where, what, f"run 'chmod 600 {root.where.file}'")
    return alerts


def _alert(block: Block, builder: Builder) -> Alert | None:
    problems = builder.problems
    if not _NAME.fullmatch(block.name):
        write = "use letters, digits, '_', '-' and '.', as in 'alert mail {'"
        problems.error(block.where, "the name of this alert is not valid", write)
        return None
    if not builder.is_new(f"alert {block.name}", block.where):
        return None
    lines = _lines(block, builder)
    if ("run" in lines) == ("webhook" in lines):
        write = "write either run = COMMAND or webhook = URL"
        problems.error(block.where, f"alert {block.name} needs exactly one destination", write)
        return None
    for key, needed in ONLY_WITH.items():
        if key in lines and needed not in lines:
            problems.error(lines[key].where, f"{key!r} applies only to an alert with {needed!r}", "remove it")
    if sum(len(item.value.encode()) for item in block.items) > ALERT_TEXT_MAX:
        what = f"alert {block.name} is longer than {ALERT_TEXT_MAX} bytes"
        problems.error(block.where, what, "move the details into a script")
    repeated = {key: [item for item in block.items if item.key == key] for key in REPEATED}
    form, url = _webhook(lines["webhook"], problems) if "webhook" in lines else (WebhookFormat.EVENT, "")
    alert = Alert(
        block.name,
        argv=_command(lines["run"], builder) if "run" in lines else (),
        url=url,
        format=form,
        recipients=tuple(dict.fromkeys(_recipient(item, problems) for item in repeated["recipient"])),
        headers=tuple(_header(item, problems) for item in repeated["header"]),
        env=_environment(repeated["environment"], problems),
        events=_events(lines.get("events"), problems),
        user=user(lines.get("user"), builder),
    )
    if "timestamp_format" in lines:
        alert = replace(alert, timestamp_format=_unquoted(lines["timestamp_format"].value))
    return replace(alert, timeout=duration(lines.get("timeout"), builder) or alert.timeout)


def _lines(block: Block, builder: Builder) -> Mapping[str, Item]:
    problems, known = builder.problems, (*SINGLE, *REPEATED)
    for inner in block.blocks:
        problems.error(inner.where, f"an alert cannot contain a {inner.word!r} block", "remove it")
    found: dict[str, Item] = {}
    for item in block.items:
        if item.key not in known:
            word = _first_word(item.key)
            write = f"write {word} = ..." if word in known else suggest(word, known)
            problems.error(item.where, f"the line that begins with {word!r} is no key of an alert", write)
        elif "\0" in item.value:
            problems.error(item.where, f"{item.key} contains a NUL character", "remove it")
        elif found.setdefault(item.key, item) is not item and item.key in SINGLE:
            problems.error(item.where, f"duplicate {item.key!r}", "write it once, or add another alert")
    return found


def _first_word(text: str) -> str:
    found = _WORD.match(text)
    assert found is not None
    return found[0]


def _unquoted(text: str) -> str:
    is_quoted = len(text) > 1 and text[0] == text[-1] and text[0] in "\"'"
    return text[1:-1] if is_quoted else text


def _command(item: Item, builder: Builder) -> tuple[str, ...]:
    quoting = Problems()
    command = argv(item, quoting)
    if quoting.errors:
        write = "write an absolute path and its arguments in plain quotes, or a URL that begins with https://"
        builder.problems.error(item.where, "the command of this alert is not valid", write)
    elif quoting.warnings:
        what = "no shell runs the command of this alert, so its operators and variables are plain arguments"
        builder.problems.warning(item.where, what, "write a script, or /bin/sh -c '...'")
    if command and (problem := builder.machine.command_problem(command[0])):
        write = MAIL_ADVICE if _MAIL_ADDRESS.fullmatch(command[0]) else "install it"
        builder.problems.objection(item.where, f"alert: {problem}", write)
    return command


def _webhook(item: Item, problems: Problems) -> tuple[WebhookFormat, str]:
    url, form = _unquoted(item.value), WebhookFormat.EVENT
    if prefix := _FORMAT.match(url):
        url, known = url[prefix.end() :], [one.value for one in WebhookFormat if one.value]
        if prefix[1] in known:
            form = WebhookFormat(prefix[1])
        else:
            what = f"there is no webhook format {_first_word(prefix[1])!r}"
            problems.error(item.where, what, suggest(prefix[1], known))
    return form, _url(url, item, problems)


def _url(url: str, item: Item, problems: Problems) -> str:
    try:
        parts = urlsplit(url)
        is_valid = parts.scheme in ("http", "https") and bool(parts.hostname) and parts.port != 0
    except ValueError:
        is_valid = False
    if not is_valid:
        problems.error(item.where, "the webhook is not a valid URL", "write https://HOST/PATH")
    elif not all("!" <= letter <= "~" for letter in url):
        what = "the webhook's URL contains a space, or an invisible or non-ASCII character"
        problems.error(item.where, what, "remove it, or write it as %XX")
    return url


def _recipient(item: Item, problems: Problems) -> str:
    if not (recipient := _unquoted(item.value)):
        problems.error(item.where, "recipient is empty", "write an address or a file, or remove the line")
    return recipient


def _header(item: Item, problems: Problems) -> tuple[str, str]:
    if (found := _HEADER.fullmatch(_unquoted(item.value))) is None:
        problems.error(item.where, "the header is not valid", "write header = NAME: VALUE in ASCII")
        return "", ""
    return found[1], found[2]


def _environment(items: Sequence[Item], problems: Problems) -> tuple[tuple[str, str], ...]:
    import shlex

    found: dict[str, str] = {}
    for item in items:
        try:
            words = shlex.split(item.value)
        except ValueError:
            words = [""]
        for word in words:
            if (variable := _VARIABLE.fullmatch(word)) is None:
                _refuse_variable(item.where, problems)
                break
            found[variable[1]] = variable[2]
    return tuple(found.items())


def _refuse_variable(where: Where, problems: Problems) -> None:
    write = "write NAME=VALUE, in quotes if it contains spaces"
    problems.error(where, "environment: a word is not a variable assignment", write)


def _events(item: Item | None, problems: Problems) -> tuple[EventKind, ...]:
    """Parse a list of events. A word such as `service` stands for all events that begin with it."""
    if item is None:
        return ()
    kinds = [kind for kind in EventKind if kind is not EventKind.TEST]
    known = {word for kind in kinds for word in (kind.value, kind.topic)}
    words = item.value.replace(",", " ").split()
    if not words:
        problems.error(item.where, "events is empty", "remove the line to get all events")
    for word in (word for word in words if word not in known):
        problems.error(item.where, f"there is no event {_first_word(word)!r}", suggest(word, known))
    if EventKind.SERVICE_FAILED.value in words:  # a takeover that is stuck is an outage too
        words.append(EventKind.SERVICE_UNKNOWN.value)
    return tuple(kind for kind in kinds if kind.value in words or kind.topic in words)
