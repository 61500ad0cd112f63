"""The configuration files of a simulated node, which the distribution service checks and replaces."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import replace

from aisexec.config.types.options import ConfigResult, ExecutiveOptions, FileTask, Reconfiguration
from aisexec.totem.settings import Settings

Interpret = Callable[[ExecutiveOptions, Mapping[str, str]], ExecutiveOptions]
"""Returns the options that these files give. It raises ValueError if they are invalid on this node."""


class ConfigFiles:
    """The texts on a node's disk. A write is atomic and synced, as in aisexec.host.config_files."""

    def __init__(self) -> None:
        self.texts: dict[str, str] = {}
        self.interpret: Interpret = lambda options, texts: options
        self.is_writable = True
        self.versions: list[dict[str, str]] = []
        """The texts after each installation, for the checker."""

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
