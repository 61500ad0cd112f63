"""The variables that programs inherit from the guard, or from a tool that runs them as the guard does."""

from __future__ import annotations

import os
from collections.abc import Mapping
from typing import Final

INHERITED_VARIABLES: Final = ("PATH", "HOME", "LANG", "AISEXEC_SOCKET_DIR")
"""Every program inherits these variables, unless its component sets them."""

PROXY_URLS: Final = ("http_proxy", "https_proxy", "all_proxy", "HTTP_PROXY", "HTTPS_PROXY", "ALL_PROXY")
AGENT_VARIABLES: Final = (*INHERITED_VARIABLES, *PROXY_URLS, "no_proxy", "NO_PROXY")
"""Only agents inherit a proxy. Its URL may hold a password, and a `check` must not be sent through it."""

FENCE_PREFIXES: Final = ("fence=", "fence-test=", "fence-query=", "unfence=")
"""The prefixes of the component names under which the daemon runs fence agents."""


def inherited(names: tuple[str, ...] = INHERITED_VARIABLES) -> dict[str, str]:
    """Return those of the variables that this process has."""
    return {name: os.environ[name] for name in names if name in os.environ}


def inherited_by(component: str, env: Mapping[str, str]) -> dict[str, str]:
    """Return what a component's command inherits. `env` has the command's own variables."""
    return inherited(AGENT_VARIABLES if is_agent(component, env) else INHERITED_VARIABLES)


def is_agent(component: str, env: Mapping[str, str]) -> bool:
    """Return True for the command of a resource agent or a fence device."""
    return "OCF_RESOURCE_INSTANCE" in env or component.startswith(FENCE_PREFIXES)


def proxy_secrets(env: Mapping[str, str]) -> list[str]:
    """Return the proxies' URLs, followed by each `USER:PASSWORD`, because programs rewrite URLs."""
    urls = [env[name] for name in PROXY_URLS if env.get(name)]
    logins = [url.split("://", 1)[-1].rpartition("@")[0] for url in urls]
    return urls + [login for login in logins if ":" in login]
