"""Finds the passwords in a step's definition, so that its output can be shown without them."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator
from functools import lru_cache
from typing import Final

from aisexec.config.types.cluster import Component
from aisexec.config.types.secret_names import SECRET_NAME
from aisexec_guard.protocol import SECRET_MIN

URL_PASSWORD: Final = re.compile(r"(://[^\s/:@]*:)([^\s/@]+)@")

_SETTING: Final = re.compile(r"""(?<![\w.-])([\w.-]{1,64})=(?=(?:"([^"]*)"|'([^']*)'|(\S+)))""")
"""A setting within a value, as in a connection string or among a server's options."""

SETTINGS_CACHE_SIZE: Final = 4096
"""The number of settings whose secrets are cached, because each action of an agent needs them."""


def secrets_of(components: Iterable[Component]) -> list[str]:
    """Return the secrets of some steps. The longest comes first, because one may contain another."""
    settings = (setting for component in components for setting in _settings(component))
    found = {secret for setting in settings for secret in _secrets_in(*setting)}
    return sorted(found, key=lambda secret: (-len(secret), secret))


def _settings(component: Component) -> Iterator[tuple[str, str]]:
    yield from component.env
    check = component.check.argv if component.check else ()
    for word in *component.instantiate, *component.terminate, *component.cleanup, *component.prepare, *check:
        name, _, value = word.partition("=")
        yield name, value


@lru_cache(maxsize=SETTINGS_CACHE_SIZE)
def _secrets_in(name: str, value: str) -> tuple[str, ...]:
    settings = [(name, value), *((inner, "".join(forms)) for inner, *forms in _SETTING.findall(value))]
    found = [text for key, text in settings if SECRET_NAME.fullmatch(key)]
    found += (password for _, password in URL_PASSWORD.findall(value))
    # The agents' function ocf_run squeezes the white space in a command's output.
    found += [" ".join(secret.split()) for secret in found]
    return tuple(line for secret in found for line in secret.split("\n") if len(line) >= SECRET_MIN)
