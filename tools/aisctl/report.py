"""`aisctl report`: one archive with what is needed to understand a problem on this node."""

from __future__ import annotations

import io
import json
import os
import platform
import shutil
import subprocess
import sys
import tarfile
import tempfile
import time
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack, suppress
from typing import IO, Final

import click

from aisexec.config.amf.load import amf_path
from aisexec.config.encoding import unreadable
from aisexec.config.files import read_file
from aisexec.config.load import load
from aisexec.config.paths import config_path
from aisexec.version import VERSION
from aisexec_tools.aisctl import output
from aisexec_tools.aisctl.dev_node import selected_configuration
from aisexec_tools.aisctl.output import CommandError
from aisexec_tools.aisctl.redaction import Redactor

REPORT_LOG_BYTES_MAX: Final = 8 << 20
"""A report has this much of the end of each log."""

REPORT_JOURNAL_LINES_MAX: Final = 20_000

REPORT_COMMAND_TIMEOUT: Final = 20.0
"""Seconds that all commands have to answer. They run side by side, because a hung daemon answers none."""

COMMANDS: Final[Mapping[str, Sequence[str]]] = {
    "status.txt": ("aisctl", "status"),
    "status.json": ("aisctl", "status", "--json"),
    "history.txt": ("aisctl", "service", "history"),
    "locks.txt": ("aisctl", "lock", "list"),
    "queues.txt": ("aisctl", "queue", "list"),
    "check.txt": ("aisexec", "-t"),
    "quorum.txt": ("corosync-quorumtool", "-s"),
    "links.txt": ("corosync-cfgtool", "-s"),
    "runtime.txt": ("corosync-cmapctl", "runtime."),
    "statistics.txt": ("corosync-cmapctl", "-m", "stats"),
    "blackbox.txt": ("corosync-blackbox",),
    "journal.log": (
        "journalctl", "--no-pager", "--output=short-iso-precise", "--unit=corosync",
        f"--lines={REPORT_JOURNAL_LINES_MAX}",
    ),
}  # fmt: skip
"""The files that hold the output of a command."""


@click.command()
@click.argument("file", required=False, type=click.Path(dir_okay=False, readable=False))
@output.yes_option
@output.json_option
def report(file: str | None) -> None:
    """Collect this node's logs, configuration and status in FILE, a .tar.gz archive for a bug report.

    It works without a running daemon. Run it as root, on each node that was involved. The default name is
    aisctl-report-HOST-TIME.tar.gz in the current directory.

    The archive has no keys, passwords or URLs, no comments from the configuration, and no data of checkpoints
    or queues. Arguments of commands and agents are hidden unless they are known to be harmless. Names and
    addresses stay. A secret that is not in the configuration cannot always be recognised in a log, so read
    the archive before you publish it.
    """
    name = f"aisctl-report-{platform.node().partition('.')[0]}-{time.strftime('%Y%m%d-%H%M%S')}"
    path = file or f"{name}.tar.gz"
    if os.path.lexists(path):
        output.confirm(f"{path} exists. Replace it?")
    try:
        descriptor, temporary = tempfile.mkstemp(dir=os.path.dirname(path) or ".", prefix=".aisctl-report-")
    except OSError as error:
        raise CommandError(f"cannot write {path}: {error.strerror}") from None
    try:
        with open(descriptor, "wb") as archive:
            missing: list[str] = []
            files = collect(missing)
            _pack(archive, name, files)
        os.replace(temporary, path)
    finally:
        with suppress(FileNotFoundError):
            os.unlink(temporary)
    for what in missing:
        output.warn(what)
    output.result({"file": path, "contents": list(files), "missing": missing}, f"Wrote {path}.")


def collect(missing: list[str]) -> dict[str, str]:
    """Return the report's files by name, and add to `missing` what could not be collected."""
    redactor, main_file = Redactor(), config_path(selected_configuration())
    files = {}
    for name, path, without_secrets in (
        ("corosync.conf", main_file, redactor.corosync_conf),
        ("amf.conf", amf_path(main_file), redactor.amf_conf),
    ):
        if path is not None and (data := _configuration(path, missing)) is not None:
            files[name] = without_secrets(data)
    for name, text in (*_outputs(missing), *_logs(missing)):
        try:
            document = json.loads(text) if name.endswith(".json") else None
        except ValueError:
            document = None
        files[name] = (
            redactor.text(text) if document is None else json.dumps(redactor.document(document), indent=2)
        )
    about = [f"aisexec {VERSION}", f"Python {platform.python_version()}", " ".join(platform.uname()[:5])]
    files["about.txt"] = "\n".join([*about, time.strftime("%Y-%m-%d %H:%M:%S %z"), *missing, ""])
    return files


def _configuration(path: str, missing: list[str]) -> bytes | None:
    """Read a configuration file. One that exists must be read, or its secrets would stay in the logs."""
    try:
        data = read_file(path)
    except FileNotFoundError:
        missing.append(f"{path} does not exist")
        return None
    except PermissionError:
        text = f"cannot read {path}, so its secrets cannot be removed from the logs; run the command as root"
        raise CommandError(text, output.FORBIDDEN) from None
    if reason := unreadable(data):
        raise CommandError(f"{path}: {reason[0]}, so its secrets cannot be found; {reason[1]}")
    return data


def _outputs(missing: list[str]) -> Iterator[tuple[str, str]]:
    """Yield the output of each command, including its errors."""
    search = os.pathsep.join([os.path.dirname(sys.executable), os.environ.get("PATH", os.defpath)])
    with ExitStack() as stack:
        running = []
        for name, (program, *arguments) in COMMANDS.items():
            if (found := shutil.which(program, path=search)) is None:
                missing.append(f"{name}: {program} is not installed")
                continue
            file = stack.enter_context(tempfile.TemporaryFile())
            process = subprocess.Popen(
                [found, *arguments], stdin=subprocess.DEVNULL, stdout=file, stderr=file
            )
            stack.enter_context(process)
            stack.callback(process.kill)
            running.append((name, process, file))
        until = time.monotonic() + REPORT_COMMAND_TIMEOUT
        for name, process, file in running:
            try:
                process.wait(max(0.0, until - time.monotonic()))
            except subprocess.TimeoutExpired:
                missing.append(f"{name}: no answer within {REPORT_COMMAND_TIMEOUT:g} s")
            yield name, _tail(file)


def _logs(missing: list[str]) -> Iterator[tuple[str, str]]:
    """Yield the end of each log file that corosync.conf names."""
    sections, paths = [load().root], []
    for section in sections:
        sections += section.sections
        paths += [item.text for item in section.items if item.key == "logfile"]
    for number, path in enumerate(dict.fromkeys(paths)):
        try:
            if not os.path.isfile(path):  # opening a pipe or a terminal could block
                raise FileNotFoundError(0, "no such log file")
            with open(path, "rb") as file:
                yield f"daemon-{number + 1}.log" if number else "daemon.log", _tail(file)
        except OSError as error:
            missing.append(f"{path}: {error.strerror}")


def _tail(file: IO[bytes]) -> str:
    """Return the end of a file from the start of a line, so that no secret is cut and goes unrecognised."""
    start = max(0, file.seek(0, os.SEEK_END) - REPORT_LOG_BYTES_MAX)
    file.seek(start)
    data = file.read(REPORT_LOG_BYTES_MAX)
    return (data.partition(b"\n")[2] if start else data).decode("utf-8", "backslashreplace")


def _pack(archive: IO[bytes], folder: str, files: Mapping[str, str]) -> None:
    with tarfile.open(fileobj=archive, mode="w:gz", name="") as tar:
        for name, text in files.items():
            data = text.encode("utf-8", "backslashreplace")
            member = tarfile.TarInfo(f"{folder}/{name}")
            member.size, member.mtime, member.mode = len(data), int(time.time()), 0o600
            tar.addfile(member, io.BytesIO(data))
