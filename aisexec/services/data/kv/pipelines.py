"""Counts each client's calls, so that the token can wait for busy clients (see aisexec.turn.callers)."""

from __future__ import annotations

from collections.abc import Mapping

from aisexec.services.base.service import Client, Pipeline


class Pipelines:
    """The pipelines of the connected clients."""

    def __init__(self) -> None:
        self._all: dict[int, Pipeline] = {}
        self._recent: dict[int, Pipeline] = {}

    def add(self, client: Client) -> None:
        """Begin to count the calls of a new client."""
        self._all[client.id] = Pipeline(client.pid)

    def forget(self, client: int) -> None:
        """Drop a client that has no calls left."""
        self._recent.pop(client, None)
        self._all.pop(client, None)

    def on_call(self, client: int) -> None:
        """Count a new call."""
        pipeline = self._all[client]
        pipeline.unanswered += 1
        if client not in self._recent or pipeline.unanswered > pipeline.depth:
            self._recent[client], pipeline.depth = pipeline, pipeline.unanswered

    def on_ended(self, client: int) -> None:
        """Count the end of a call."""
        self._all[client].unanswered -= 1

    def take_recent(self) -> Mapping[int, Pipeline]:
        """Return the clients that have made a call since the last time."""
        recent, self._recent = self._recent, {}
        return recent
