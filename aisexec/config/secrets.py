"""The settings of corosync.conf that only root may see, because they are or may contain passwords."""

from __future__ import annotations

import re
from typing import Final

from aisexec.config.types.secret_names import SECRET_NAME

SECRET: Final = frozenset(
    {
        ("totem", "key"), ("amf", "fence"), ("nodelist.node", "fence"), ("amf.fence_device", "agent"),
        ("amf.fence_device", "node"),
    }
)  # fmt: skip
"""The section and name of each key whose value must never appear in a message."""

NOT_SHOWN: Final = "(not shown)"

_SECRET_LINE: Final = re.compile(
    r"(?:fence|agent|key)\b|node[ \t]*[:=][ \t]*[^ \t{]|.*(?:fence_\w+ +\S*[=-]|passw)"
)

_FENCE_LINE: Final = re.compile(r"(?P<head>\s*(?P<key>fence|agent|node)\s*:\s*)(?P<value>.*)")
_KEY_AND_REST: Final = re.compile(r"([\s#]*[\w.]*).*")
_WORD: Final = re.compile(r"""(?:[^\s"'\\]|\\.|"(?:[^"\\]|\\.)*"|'[^']*')+""")
_QUOTES: Final = re.compile(r"""["'\\]""")
_SECRET_SHORT: Final = re.compile(r"-[Pxztvq]*[psc]|-[Pxztvq]+P")
_PUBLIC_SHORT: Final = ("-u", "-l", "-n", "-o", "-k", "-m", "-S", "-A", "-L", "-d", "-r")

_WITH_OPTIONS: Final = re.compile(r"(?:^|[{#])[ \t]*(?:fence|agent|node)[ \t]*[:=](.*)", re.M)
_TOTEM_KEY: Final = re.compile(r"^[ \t]*key[ \t]*:", re.M)
_OPTION_NAME: Final = re.compile(r"(?<![\w-])(?:([\w-]{1,64})=\S|--([\w-]{1,64})[ \t]+\S)")
_WITHOUT_NAME: Final = re.compile(
    r"(?<!\S)-[Pxztvq]{0,6}(?:[psc][ \t]*\S|P[ \t]*[^\s-])|://[^\s/:@]*:[^\s/@]+@"
)
"""A short option that is a secret to some agent, or a URL with a password. -P without a value is lanplus."""


def has_password(options: str) -> bool:
    """Return True if a command or its options have a secret, in any of the forms that agents accept."""
    text = _QUOTES.sub("", options)
    names = (assigned or long for assigned, long in _OPTION_NAME.findall(text))
    return any(map(SECRET_NAME.fullmatch, names)) or _WITHOUT_NAME.search(text) is not None


def file_has_password(content: bytes) -> bool:
    """Return True if corosync.conf has `totem.key` or the password of a fence agent, even in a comment."""
    text = content.decode("utf-8", "replace")
    lines = _WITH_OPTIONS.findall(text)
    return _TOTEM_KEY.search(text) is not None or any(map(has_password, lines))


def without_secrets(line: str) -> str:
    """Return a line of corosync.conf, with NOT_SHOWN for everything in it that may be a secret."""
    if not may_be_secret(line.strip()):
        return line
    found = _FENCE_LINE.fullmatch(line)
    words = _WORD.findall(found["value"]) if found else []
    if not found or not words or _WORD.sub("", found["value"]).strip():
        # A comment or a wrong line may have a password before its first colon, and open quotes anywhere.
        return _KEY_AND_REST.sub(rf"\1: {NOT_SHOWN}", line, count=1)
    shown, option = [], ""
    if re.fullmatch(r"[\w./][\w./:-]*", words[0]):  # the program, or the name of a node
        shown.append(words.pop(0))
        if found["key"] != "node" and not shown[0].rpartition("/")[2].startswith("fence_"):
            return found["head"] + " ".join(shown + [NOT_SHOWN] * bool(words))  # any argument may be one
    for word in words:
        shown.append(_shown(word, option))
        option = _QUOTES.sub("", word)
    return found["head"] + " ".join(shown)


def _shown(word: str, previous: str) -> str:
    """Return a word of an agent's options, or what can be shown of it. `previous` is the word before."""
    plain = _QUOTES.sub("", word)
    name, has_value, value = plain.partition("=")
    is_long = previous.startswith("--") and "=" not in previous
    if _SECRET_SHORT.fullmatch(previous) or (is_long and _is_secret_name(previous)):
        return NOT_SHOWN
    if re.fullmatch(r"-\w|--[a-z][a-z0-9-]*", plain):
        return word
    if previous != "-P" and has_value and value.strip("=") and re.fullmatch(r"(--)?[a-z][a-z0-9_-]*", name):
        is_secret = _is_secret_name(name) or has_password(value) or len(value.split()) > 1
        return f"{name}={NOT_SHOWN}" if is_secret else word
    # A word by itself may be the rest of a password. To some agents, -a is an access key and no address.
    is_value = is_long or previous in _PUBLIC_SHORT or (previous == "-a" and not plain.isalnum())
    return word if is_value and re.fullmatch(r"[\w./][\w./:,-]*", plain) else NOT_SHOWN


def _is_secret_name(option: str) -> bool:
    """Return True for the name of a secret option, even if it is misspelt."""
    from difflib import get_close_matches  # imported late, because the daemon shows no diffs

    name = option.lstrip("-")
    is_near = bool(get_close_matches(name, ("password", "passwd", "secret", "token"), cutoff=0.75))
    is_path = name.endswith(("script", "file", "path"))
    return bool(SECRET_NAME.fullmatch(name)) or (is_near and not is_path)


def may_be_secret(line: str) -> bool:
    """Return True if a line that cannot be parsed may have been meant to set one of these keys."""
    is_suspect = _SECRET_LINE.match(line) is not None or has_password(line)
    return is_suspect and any(blank in line for blank in " \t:=")
