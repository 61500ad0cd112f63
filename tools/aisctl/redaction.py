"""Removes secrets from configuration files and logs.

Any word of a command can be a password, so a configuration is filtered by what is known to be harmless, and
an unknown key is hidden. The hidden words are then removed from the logs, together with whatever looks like a
password there: a log may be older than the configuration.
"""

from __future__ import annotations

import re
import shlex
from collections.abc import Iterator
from typing import Any, Final

from aisexec.config.amf.grammar import Block, Item, parse
from aisexec.config.amf.secrets import shown_url
from aisexec.config.encoding import without_mark
from aisexec.config.problems import Problems
from aisexec.config.types.secret_names import SUSPECT_WORDS

HIDDEN: Final = "***"

SECRET_LENGTH_MIN: Final = 4
"""Shorter hidden words stay in the logs unless they are named as secrets, because they occur by chance."""

_SECRET: Final = rf"[\w.-]{{0,40}}?(?:{SUSPECT_WORDS})[\w.-]{{0,40}}"
_SECRET_NAME: Final = re.compile(rf"{_SECRET}|-p|key", re.I)

_PUBLIC_KEY: Final = re.compile(
    r"cluster_name|cluster_uuid|name|ring\d_addr|bindnetaddr|mcastaddr|memberaddr|(?:knet_)?transport|ip_version"
    r"|crypto_\w+|knet_compression_model|link_mode|provider|model|host|algorithm|tie_breaker|tls|keyfile|logfile"
    r"|state_dir|\w+_priority|syslog_facility|subsys|debug|timestamp|watchdog_device|fence_levels|uid|gid|mode"
    r"|auto_tie_breaker_node|nodes|address|with|after|apart|prefer_apart|node_checks|unit|user|check_user"
    r"|directory|link|timeouts|limits|events|takeover_check|check_host|if_check_fails"
)
"""The keys of either file whose values are names, addresses or choices."""

_COMMAND_KEY: Final = re.compile(r"fence|agent|node|run|check|command|environment|mount|meta")
"""The keys whose values are filtered word by word even if they look like a number."""

_PUBLIC_PARAMETER: Final = re.compile(
    r"(?:--)?(?:ip|ipaddr|ipport|port|plug|action|nic|cidr_netmask|devices?|directory|fstype|config|pgdata|bindir"
    r"|pgport|pghost|datadir|drbd_resource|vgname|notify|lanplus|ssl)"
)
_SETTING: Final = re.compile(r"(?:\d{1,10}(?:\.\d{1,3}){0,3} ?(?:ms|s|min|h|[KMG])?|yes|no|on|off|all)")
_PROGRAM: Final = re.compile(r"(?:/|ocf:|fence_)[\w./:@+-]*")
_HARMLESS: Final = re.compile(
    r"-[a-zA-Z]|--[a-z][a-z-]*|start|stop|status|reboot|on|off|true|false|/dev/[\w/.-]+"
)
_WORD: Final = re.compile(r"[A-Za-z_][\w.-]*")
_NAME_LINE: Final = re.compile(r"(?:name|ring0_addr)\s*:\s*([\w.:-]+)")

_IN_LOGS: Final = (
    re.compile(r"(\b[a-z][a-z0-9+]{1,15}://)\S+"),
    re.compile(
        rf"((?<![\w.-])(?:{_SECRET}=|--{_SECRET} +|passw\w{{0,9}}: *))(?:\"[^\"]*\"|'[^']*'|\S+)", re.I
    ),
    # These short options are a password, an SNMP community or a cloud's secret key to some agents.
    *(
        re.compile(rf"(\bfence_\w+ (?:\S+ ){{0,20}}?-[Pxztvq]{{0,6}}{option} *)(?:\"[^\"]*\"|'[^']*'|\S+)")
        for option in ("p", "P(?! +-)", "c", "s")
    ),
    # A reload of release 1.3.4 logs the old and the new value of these keys.
    re.compile(r"((?:totem\.key|(?:amf|\]|node(?:#\d+)?)\.fence)(?:\[\d+\])?: ).*"),
)
"""What is hidden wherever it occurs. The first group stays."""


class Redactor:
    """Filters the configuration files first, and then other texts by what it has hidden in those."""

    def __init__(self, *, shows_checks: bool = False) -> None:
        self._shows_checks = shows_checks
        """True if the URLs of checks are shown as in the log. A report is shared, so it hides them."""
        self._secrets: set[str] = set()
        """The values that are named as secrets."""
        self._suspects: set[str] = set()
        """The other hidden words."""
        self._public: set[str] = set()
        """The names of nodes and services, which are worth keeping even if a command has them too."""
        self._names: set[str] = set()
        """The names that corosync.conf defines, with which a fence device's `node` line may begin."""

    def corosync_conf(self, data: bytes) -> str:
        """Return corosync.conf without secrets and comments. Every line keeps its number."""
        lines = without_mark(data).decode("utf-8", "backslashreplace").split("\n")
        # A fence device may name its nodes before the nodelist does.
        self._names.update(found[1] for line in lines if (found := _NAME_LINE.fullmatch(line.strip())))
        return "\n".join(line[: len(line) - len(line.lstrip())] + self._line(line.strip()) for line in lines)

    def _line(self, line: str) -> str:
        key, colon, value = (part.strip() for part in line.partition(":"))
        if not line or re.fullmatch(r"[\w.-]+[\s:]*\{|\}", line):
            return line
        if line.startswith("#"):
            return "#"
        if colon and _WORD.fullmatch(key):
            return f"{key}: {self._value(key, value)}"
        return self._invalid(line)

    def amf_conf(self, data: bytes) -> str:
        """Return amf.conf as the daemon reads it, without secrets and comments."""
        return "".join(f"{line}\n" for line in self._block(parse(data, "amf.conf", Problems()), ""))

    def _block(self, block: Block, indent: str) -> Iterator[str]:
        entries: list[Item | Block] = [*block.items, *block.blocks]
        for entry in sorted(entries, key=lambda candidate: candidate.where.line):
            if isinstance(entry, Block):
                is_valid = re.fullmatch(r"\w+", entry.word) and re.fullmatch(r"[\w.@-]*", entry.name)
                self._public.add(entry.name if is_valid else "")
                head = (
                    f"{entry.word} {entry.name}" if is_valid else self._invalid(f"{entry.word} {entry.name}")
                )
                yield f"{indent}{head} {{  # line {entry.where.line}"
                yield from self._block(entry, indent + "    ")
                yield f"{indent}}}"
            elif entry.value and _WORD.fullmatch(entry.key):
                value = self._value(entry.key, entry.value)
                url = shown_url(block, entry) if self._shows_checks else ""
                yield f"{indent}{entry.key} = {url or value}"
            else:
                yield indent + self._invalid(f"{entry.key}={entry.value}".removesuffix("="))

    def _invalid(self, line: str) -> str:
        """Hide a line that cannot be parsed. Error messages quote such lines, whole or in parts."""
        self._suspects.update([line, *re.split(r"[\s=:'\"]+", line)])
        return f"{HIDDEN} (an invalid line)"

    def _value(self, key: str, value: str) -> str:
        is_totem_timing = "token" in key and key.islower() and value.isdigit()
        if _SECRET_NAME.fullmatch(key) and not is_totem_timing and key != "secauth":
            self._secrets.add(value)
            return HIDDEN
        if _PUBLIC_KEY.fullmatch(key) and not re.search(r"://|\S@\S*:|:\S*@", value):
            self._public.update(value.split())
            return value
        if _SETTING.fullmatch(value) and not _COMMAND_KEY.fullmatch(key):
            return value
        words = self._split(value)
        shown = [self._word(word, words[place - 1] if place else None) for place, word in enumerate(words)]
        if key == "node" and words and words[0] in self._names:
            shown[0] = words[0]
        return " ".join(shown)

    def _split(self, text: str) -> list[str]:
        try:
            return shlex.split(text)
        except ValueError:  # with an open quote, no word can be trusted to be what it seems
            self._invalid(text)
            return [text + " "]

    def _word(self, word: str, previous: str | None) -> str:
        name, equals, value = word.partition("=")
        if previous is not None and previous.startswith("-") and _SECRET_NAME.fullmatch(previous):
            self._secrets.add(word)
            self._note_parts(word)  # -P may have no value, and this word may be -pPASSWORD
            return HIDDEN
        if equals and _WORD.fullmatch(name.lstrip("-")) and value.strip("=") and not re.match(r"-\w\w", name):
            if _PUBLIC_PARAMETER.fullmatch(name) and re.fullmatch(r"[\w./:,-]+", value):
                return word
            (self._secrets if _SECRET_NAME.fullmatch(name) else self._suspects).add(value)
            self._note_parts(word)
            return f"{name}={HIDDEN}"
        if _HARMLESS.fullmatch(word) or (previous is None and _PROGRAM.fullmatch(word)):
            return word
        self._suspects.update((word, re.sub(r"^-[Pxztvq]*[pPcs]", "", word), word.removeprefix("-P")))
        self._note_parts(word)
        return HIDDEN

    def _note_parts(self, text: str) -> None:
        """Note the secrets inside a hidden URL or shell command, which a log may quote on their own."""
        self._secrets.update(re.findall(r"://[^/:@\s]*:([^@\s]+)@", text))
        self._secrets.update(re.findall(rf"(?<![\w.-])(?:{_SECRET}=|-p ?|Bearer )([^\s&'\"]+)", text, re.I))
        if "://" in text:
            self._suspects.update(re.findall(r"[/=]([\w-]{12,})", text))

    def text(self, text: str) -> str:
        """Return a log or a command's output without secrets."""
        return self._filter(self._pattern(), text)

    def document(self, document: Any) -> Any:
        """Return a JSON document without secrets in its strings."""
        pattern = self._pattern()

        def filtered(value: Any) -> Any:
            if isinstance(value, dict):
                return {key: filtered(inner) for key, inner in value.items()}
            if isinstance(value, list):
                return [filtered(inner) for inner in value]
            return self._filter(pattern, value) if isinstance(value, str) else value

        return filtered(document)

    def _pattern(self) -> re.Pattern[str] | None:
        """Return a pattern for the hidden words, the longest first. Long secrets match inside words too."""
        suspects = {word for word in self._suspects - self._public if len(word) >= SECRET_LENGTH_MIN}
        words = sorted(filter(None, self._secrets | suspects), key=len, reverse=True)
        parts = [
            re.escape(form) if word in self._secrets and len(word) >= SECRET_LENGTH_MIN
            else rf"(?<![^\W_]){re.escape(form)}(?![^\W_])"
            for word in words
            for form in dict.fromkeys((word, repr(word)[1:-1]))
        ]  # fmt: skip
        return re.compile("|".join(parts)) if parts else None

    @staticmethod
    def _filter(pattern: re.Pattern[str] | None, text: str) -> str:
        # All patterns see the original text, because hiding one match could conceal another.
        known = [] if pattern is None else [found.span() for found in pattern.finditer(text)]
        general = [
            (found.end(1), found.end()) for log_pattern in _IN_LOGS for found in log_pattern.finditer(text)
        ]
        kept, position = [], 0
        for start, end in sorted(known + general):
            if start >= position:
                kept += [text[position:start], HIDDEN]
            position = max(position, end)
        return "".join([*kept, text[position:]])
