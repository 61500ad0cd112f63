"""Parse a check, which is a URL or a command. No error quotes a URL's login or query, which may be secret."""

from __future__ import annotations

import ipaddress
import re
from typing import Final

from aisexec.config.amf.commands import argv
from aisexec.config.amf.grammar import Item
from aisexec.config.problems import Problems
from aisexec.config.types.wrappers import ASK_URL, url_of

URL_MAX: Final = 2048
"""The most characters in the URL of a check."""

_SCHEME: Final = re.compile(r"""(["']?)([a-z][a-z0-9+.-]*)://(.*)\1""", re.IGNORECASE)
_REST: Final = re.compile(
    r"(?P<login>(?:[^%/?#\[\]]|%[0-9a-fA-F]{2})+@)?"
    r"(?P<server>(?:[\w.-]+|\[(?P<ipv6>[0-9a-fA-F:.]+)\])(?::(?P<port>[0-9]{1,5}))?)"
    r"(?P<path>/[^?#@]*)?(?P<query>\?[^#@]*)?"
)
_HOST: Final = re.compile(r"(?=.{1,253}$)[\w-]{1,63}(?:\.[\w-]{1,63})*", re.ASCII)
_FORMS: Final = "write http://HOST[:PORT]/PATH, https://HOST[:PORT]/PATH or tcp://HOST:PORT"


def check_argv(item: Item, problems: Problems) -> tuple[str, ...]:
    """Return the command that performs a test, or report an error and return ()."""
    if (url := _SCHEME.fullmatch(item.value) or _SCHEME.match(item.value.lstrip("\"'"))) is None:
        return argv(item, problems)
    scheme, rest = url[2].lower(), url[3]
    parts = _REST.fullmatch(rest)
    if scheme not in ("http", "https", "tcp"):
        what, write = f"a check cannot use {scheme}://", f"{_FORMS}, or a command"
    elif len(item.value) > URL_MAX:
        what, write = f"the URL is longer than {URL_MAX} characters", "shorten it"
    elif not re.fullmatch(r"[!-~]*", item.value):
        what = "the URL is followed by other words, or has a space or a character that is not ASCII"
        write = "write only the URL, with %20 for a space"
    elif parts is None or url[0] != item.value or not _is_valid_server(parts):
        what = "the URL is not valid"
        write = f"{_FORMS}, with an IPv6 address in brackets, and %XX for special characters, as in %40 for @"
    elif scheme == "tcp" and (not parts["port"] or rest.removesuffix("/") != parts["server"]):
        what, write = "a tcp:// URL needs a host and a port, and nothing else", "write tcp://HOST:PORT"
    else:
        target = (parts["path"] or "/") + (parts["query"] or "") if scheme != "tcp" else ""
        return (*ASK_URL, f"{scheme}://{parts['login'] or ''}{parts['server']}{target}")
    problems.error(item.where, f"{item.key}: {what}", write)
    return ()


def with_host(command: tuple[str, ...], item: Item | None, problems: Problems) -> tuple[str, ...]:
    """Return a check's command with the name from a `check_host` or `host` line, if there is one."""
    if item is None:
        return command
    if not url_of(command).startswith("http"):
        what = f"{item.key!r} applies only to a check that is an http:// or https:// URL"
        problems.error(item.where, what, "remove it")
    elif not _HOST.fullmatch(item.value):
        write = f"write only the name, without a port, as in {item.key} = www.example.org"
        problems.error(item.where, f"{item.key}: the value is not a host name", write)
    else:
        return (*ASK_URL, f"{item.value} {url_of(command)}")
    return command


def _is_valid_server(parts: re.Match[str]) -> bool:
    try:
        ipaddress.IPv6Address(parts["ipv6"] or "::")
    except ValueError:
        return False
    return 0 < int(parts["port"] or 80) < 65536
