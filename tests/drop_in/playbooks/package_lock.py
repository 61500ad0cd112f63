"""Holds dpkg's lock on a machine, as the apt-get of an interrupted run does."""

from __future__ import annotations

import fcntl

from tests.drop_in.playbooks.controller import Controller


class PackageLock:
    """The lock lasts until a playbook has failed to get it in `task`, and tries again."""

    def __init__(self, controller: Controller, name: str, task: str) -> None:
        self._controller = controller
        self._name = name
        self._task = task
        self._file = controller.servers[name].path("/var/lib/dpkg/lock-frontend").open("w")
        fcntl.lockf(self._file, fcntl.LOCK_EX)

    @property
    def was_awaited(self) -> bool:
        return self._file.closed

    def release_if_awaited(self) -> None:
        if self._controller.is_retrying(self._name, self._task):
            self._file.close()
