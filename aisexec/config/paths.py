"""Where the main file and the key are if nothing names them: in /etc/corosync, or else in /etc/ais."""

from __future__ import annotations

import os
from collections.abc import Mapping
from typing import Final

DEFAULT_PATH: Final = "/etc/corosync/corosync.conf"
DEFAULT_KEYFILE: Final = "/etc/corosync/authkey"
OPENAIS_DIRECTORY: Final = "/etc/ais"
OPENAIS_VARIABLE: Final = "OPENAIS_MAIN_CONFIG_FILE"
PATH_VARIABLES: Final = ("COROSYNC_MAIN_CONFIG_FILE", OPENAIS_VARIABLE)


def config_path(option: str | None = None, environ: Mapping[str, str] = os.environ) -> str:
    """Return the path of the main file: the -c option, the environment, or the first default that exists."""
    if option is not None:
        return option
    named = next((environ[name] for name in PATH_VARIABLES if environ.get(name)), None)
    old = (os.path.join(OPENAIS_DIRECTORY, name) for name in ("corosync.conf", "openais.conf"))
    # A dangling link counts: its error is better than a start with another cluster's file.
    return named or next(filter(os.path.lexists, (DEFAULT_PATH, *old)), DEFAULT_PATH)


def is_in_openais_directory(main_file: str) -> bool:
    """Return True if the main file is in /etc/ais."""
    return os.path.dirname(os.path.abspath(main_file)) == OPENAIS_DIRECTORY


def is_named_as_in_openais(main_file: str, environ: Mapping[str, str]) -> bool:
    """Return True if the variable of OpenAIS, whose documents admit the account `ais`, names the main file.

    The variable counts only with an absolute path, because a reload runs in another directory. For
    /etc/corosync, corosync's documents promise that only root and `uidgid` are admitted.
    """
    path = os.path.abspath(main_file)
    is_named = path == os.path.normpath(environ.get(OPENAIS_VARIABLE, ""))
    is_of_corosync = os.path.dirname(path) == os.path.dirname(DEFAULT_PATH)
    return is_named and not is_of_corosync


def key_path(main_file: str) -> str:
    """Return the default key file for a main file: the first that exists in /etc/corosync and /etc/ais.

    For a main file in /etc/ais, that directory comes first.
    """
    places = [DEFAULT_KEYFILE, os.path.join(OPENAIS_DIRECTORY, "authkey")]
    if is_in_openais_directory(main_file):
        places.reverse()
    return next(filter(os.path.lexists, places), places[0])


def new_key_path(main_file: str) -> str:
    """Return where a new key for a main file is written, so that `key_path` finds it.

    A key in /etc/ais may be the only copy of an older cluster's, so only a main file there replaces it.
    """
    return key_path(main_file) if is_in_openais_directory(main_file) else DEFAULT_KEYFILE
