"""The configuration files of a simulated node, which the distribution service checks and replaces."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import replace

from aisexec.config.types.options import ConfigResult, ExecutiveOptions, FileTask, Reconfiguration
from aisexec.icmap import u32
from aisexec.totem.settings import Settings

SCALED = ("token", "token_retransmit", "hold", "join", "consensus", "merge", "downcheck", "max_network_delay")
"""The timeouts that the `configure` step scales."""

Interpret = Callable[[ExecutiveOptions, Mapping[str, str]], ExecutiveOptions]
"""Returns the options that these files give. It raises ValueError if they are invalid on this node."""


class ConfigFiles:
    """The texts on a node's disk. A write is atomic and synced, as in aisexec.host.config_files."""

    def __init__(self, settings: Settings) -> None:
        self.settings: Settings | None = settings
        """The settings in corosync.conf, or None if that file is invalid."""
        self._planned = self._usual = settings
        self.texts: dict[str, str] = {}
        self.interpret: Interpret = lambda options, texts: options
        self.is_writable = True
        self.versions: list[dict[str, str]] = []
        """The texts after each installation, for the checker."""

    def scale_timeouts(self, factor: float) -> None:
        """Write the plan's timeouts times `factor`. 0 makes the file invalid."""
        times = {name: getattr(self._planned, name) * factor for name in SCALED}
        self.settings = replace(self._planned, **times) if factor else None

    def scale_token(self, factor: float, options: ExecutiveOptions) -> ExecutiveOptions:
        """Write the plan's token and consensus timeouts times `factor`. Return the options with the keys."""
        times = {name: getattr(self._usual, name) * factor for name in ("token", "consensus")}
        self.settings = self._planned = replace(self._usual, **times)
        keys = {f"runtime.config.totem.{name}": u32(round(time * 1000)) for name, time in times.items()}
        return replace(options, keys={**options.keys, **keys})

    def carry_out(
        self, task: FileTask, settings: Settings, options: ExecutiveOptions
    ) -> tuple[ConfigResult, ExecutiveOptions]:
        """Return the task's result, and the options that the node's files give afterwards."""
        texts = {name: text for name, text in {**self.texts, **task.files}.items() if text is not None}
        try:
            new = replace(self.interpret(options, texts), files=texts)
        except ValueError as error:
            return ConfigResult((str(error),), None), options
        if not self.is_writable:
            return ConfigResult(("cannot write the file: Read-only file system",), None), options
        if task.installs:
            self.texts = dict(texts)
            self.versions.append(texts)
        result = ConfigResult((), Reconfiguration(settings, new, new.keys), task.installs)
        return result, new if task.installs else options
