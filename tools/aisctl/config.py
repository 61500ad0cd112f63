"""`aisctl config show`, `check`, `diff`, `apply` and `rollback`."""

from __future__ import annotations

import os
import re
from collections.abc import Mapping, Sequence
from typing import Final

import click

from aisexec.checking import read_configuration
from aisexec.config.edits import edited_files
from aisexec.config.explain import failure_report
from aisexec.config.limits import FILE_SIZE_MAX
from aisexec.config.load import as_bytes, as_text, file_paths
from aisexec.config.paths import config_path
from aisexec.config.types.options import AMF_CONF, COROSYNC_CONF, FILE_NAMES
from aisexec.services.configuration.distribution.messages import State
from aisexec_tools.aisctl import output
from aisexec_tools.aisctl.changing import (
    Proposal,
    checked,
    checked_here,
    confirm_and_apply,
    service_table,
    with_fence_test,
)
from aisexec_tools.aisctl.files_client import Files
from aisexec_tools.aisctl.output import CommandError
from aisexec_tools.aisctl.redaction import Redactor
from libais import errors

FILE: Final = click.Path(dir_okay=False, allow_dash=True)

REDACTED: Final = "# Printed by `aisctl config show`, with secrets hidden. This text cannot be applied."
"""Marks a text that would replace passwords and arguments with asterisks on all nodes."""

allow_missing_option = click.option(
    "--allow-missing",
    is_flag=True,
    help="Only warn of a program, unit, user or network device that a node lacks, of a systemd unit that is"
    " enabled, and of a disk that /etc/fstab mounts at boot. The status keeps reporting such a disk.",
)


def name_of(path: str, text: str) -> str:
    """Return whether a file is a corosync.conf or an amf.conf, whatever it is called."""
    has_section = re.search(r"^[^\w#\n]*(totem|nodelist)[ \t:]*\{", text, re.M)  # but not in a comment
    if has_section or os.path.basename(path) == COROSYNC_CONF:
        return COROSYNC_CONF
    return AMF_CONF


def read_files(paths: Sequence[str]) -> tuple[dict[str, str], dict[str, str]]:
    """Return the texts of the files and their paths, both by the name under which they are installed."""
    texts: dict[str, str] = {}
    sources: dict[str, str] = {}
    for path in paths:
        with click.open_file(path, "rb") as file:
            data = file.read(FILE_SIZE_MAX + 1)
        if len(data) > FILE_SIZE_MAX:
            raise CommandError(
                f"{path} has more than {FILE_SIZE_MAX} bytes, the limit for a configuration file"
            )
        if REDACTED in as_text(data):
            raise CommandError(
                f"{path} is the output of `aisctl config show`, which hides passwords and arguments\n"
                "Edit a copy of the installed file instead."
            )
        name = name_of(path, as_text(data))
        if name in texts:
            raise CommandError(f"{sources[name]} and {path} would both be installed as {name}", output.USAGE)
        texts[name], sources[name] = as_text(data), path
    return texts, sources


def _propose(state: State, paths: Sequence[str], allow_missing: bool) -> Proposal:
    """Propose the given files, or else those that are on this node's disk."""
    installed = [path for path in file_paths(state.path).values() if os.path.exists(path)]
    return Proposal(state, *read_files(paths or installed), allow_missing)


def _check_in_use() -> int:
    """Fail if the installed files differ from those in use. `systemctl reload corosync` runs this."""
    with Files() as files:
        state = files.state()
        in_use = files.in_use()
    differing = set(edited_files(state.path, dict(state.files), in_use.key_file))
    if not in_use.uses_amf_conf:
        differing.add(file_paths(state.path)[AMF_CONF])
    if differing:
        raise CommandError(
            f"these files differ from those in use: {', '.join(sorted(differing))}\n"
            "Give all nodes the same files, and run `corosync-cfgtool -R` on one of them."
        )
    output.result({"in_use": True}, "The installed files are in use.")
    return output.OK


def _report_valid(
    document: Mapping[str, object], text: str, main_file: str, texts: Mapping[str, str | None]
) -> None:
    """Print the result of a successful check, followed by what the configuration means for a lost node."""
    loaded, _, config = read_configuration(main_file, replaced=texts)
    notes = failure_report(loaded, config).splitlines() if config else []
    output.result({**document, "notes": notes}, "\n".join([text, *notes]))


def _without_secrets(name: str, text: str | None) -> str | None:
    if (data := as_bytes(text)) is None:
        return None
    if name == AMF_CONF:
        return f"{REDACTED}\n{Redactor(shows_checks=True).amf_conf(data)}"
    lines = Redactor().corosync_conf(data).strip().split("\n")
    return "".join(f"{line}\n" for line in (REDACTED, *lines) if line.strip() != "#")


@click.command()
@click.argument("name", required=False, type=click.Choice(FILE_NAMES))
@output.json_option
def show(name: str | None) -> None:
    """Print corosync.conf and amf.conf, or one of them, as this node's daemon has loaded them.

    This needs root. As in `aisctl report`, comments are left out, and passwords, URLs and most arguments of
    commands and agents are hidden. The URL of a check is shown without its login and query. To change the
    configuration, edit a copy of the installed file instead.

    A key that takes effect only at a restart is shown with its new value once the file has been reloaded.
    Values that were set with corosync-cmapctl are not shown.
    """
    try:
        with Files(retry_for=0.0) as files:
            state, in_use = files.state(), files.in_use()
    except errors.LibraryError:
        raise CommandError(
            "the daemon is not running on this node, so no configuration is in force\n"
            f"It will load {config_path()} when it starts. `aisctl config check` checks the installed files.",
            output.UNAVAILABLE,
        ) from None
    paths = file_paths(state.path)
    loaded = {one: text for one, text in state.files if name in (None, one)}
    if AMF_CONF in loaded and not in_use.uses_amf_conf:
        raise CommandError(
            f"this node's {paths[AMF_CONF]} is not in force, because the cluster uses other definitions\n"
            "`aisctl status` says which nodes have them; run this command there. For this node's"
            f" {COROSYNC_CONF}, run `aisctl config show {COROSYNC_CONF}`."
        )
    edited = edited_files(state.path, dict(state.files), None)
    for path in (paths[one] for one in loaded if paths[one] in edited):
        output.warn(f"{path} has changed since the daemon loaded it. `aisctl config diff` shows how.")
    texts = {one: _without_secrets(one, text) for one, text in loaded.items()}
    parts = (
        f"# {paths[one]}\n{text}" if text else f"# The daemon has loaded no {one}.\n"
        for one, text in texts.items()
    )
    document = [{"name": one, "path": paths[one], "text": text} for one, text in texts.items()]
    output.result({"files": document}, "\n".join(parts).rstrip())


@click.command()
@click.argument("paths", metavar="[FILE]...", nargs=-1, type=FILE)
@allow_missing_option
@click.option("--local", is_flag=True, help="Check on this node only.")
@click.option("--in-use", is_flag=True, help="Only check that this node's daemon uses the installed files.")
@output.json_option
def check(paths: tuple[str, ...], allow_missing: bool, local: bool, in_use: bool) -> int:
    """Check an amf.conf, a corosync.conf or both on every running node. Nothing is changed.

    Without FILE, this checks the installed files of this node. If the other nodes cannot be asked, for
    example because the daemon is not running, it says so and checks on this node only. With
    --allow-missing, a machine that is not a node can check an amf.conf against a copy of corosync.conf.

    `config diff` and `config apply` run the same checks. This command also names the services that no fence
    device or watchdog protects, and the settings that restrict a takeover.
    """
    if in_use and paths:
        raise click.UsageError("Use either FILE or --in-use.", click.get_current_context())
    if in_use:
        return _check_in_use()
    main_file, obstacle = config_path(), ""
    loaded = None
    try:
        with Files(retry_for=0.0) as files:
            state = files.state()
            main_file, obstacle, loaded = state.path, state.obstacle, dict(state.files)
            if not obstacle and not local:
                proposal = _propose(state, paths, allow_missing)
                outcome = checked(files, proposal)
                text = f"Valid on {', '.join(report.node for report in outcome.nodes)}."
                text += f" Down and not checked: {', '.join(outcome.absent)}." if outcome.absent else ""
                text += f"\n\n{table}\n" if (table := service_table(outcome)) else ""
                _report_valid(proposal.document(outcome), text, main_file, proposal.texts)
                return output.OK
    except errors.CsException as error:
        is_forbidden = isinstance(error, errors.AccessError)
        obstacle = "Only root can ask the other nodes." if is_forbidden else "The daemon does not answer."
    if not local:
        output.warn(f"Checking on this node only. {obstacle}")
    texts, sources = read_files(paths)
    document = checked_here(main_file, texts, sources, allow_missing, loaded)
    _report_valid(document, "Valid on this node.", main_file, texts)
    return output.OK


@click.command()
@click.argument("paths", metavar="[FILE]...", nargs=-1, type=FILE)
@allow_missing_option
@output.json_option
def diff(paths: tuple[str, ...], allow_missing: bool) -> int:
    """Show how FILE differs from the configuration in use, and what would start, stop or restart.

    Without FILE, this shows the edits of the installed files that the daemon has not loaded.
    """
    with Files(retry_for=0.0) as files:
        proposal = _propose(files.state(), paths, allow_missing)
        if proposal.state.obstacle:
            output.warn(f"Comparing the text, and checking on this node only. {proposal.state.obstacle}")
            state = proposal.state
            checked_here(state.path, proposal.texts, proposal.sources, allow_missing, dict(state.files))
            output.result({"files": list(proposal.texts), "diff": proposal.diff()}, proposal.diff())
        else:
            outcome = checked(files, proposal)
            output.result(proposal.document(outcome), "\n\n".join(proposal.effects(outcome)))
    return output.OK


@click.command()
@click.argument("paths", metavar="FILE...", nargs=-1, required=True, type=FILE)
@allow_missing_option
@output.yes_option
@output.json_option
def apply(paths: tuple[str, ...], allow_missing: bool) -> int:
    """Install FILE on all nodes, as their amf.conf or corosync.conf, and use it.

    Every running node checks the file. The command then shows what will start, stop or restart, and asks. A
    node that is down gets the file when it returns. This needs root, quorum and an encrypted cluster.

    FILE replaces the whole amf.conf, so it must list all services. This one runs a web server and its
    virtual IP on one node at a time:

    \b
        service web {
            address = 192.0.2.10/24
            run = /usr/sbin/nginx -g "daemon off;"
        }

    Instead of `run`, write `unit = NAME.service` for a systemd unit, or `agent = ocf:heartbeat:NAME
    KEY=VALUE...` for an OCF resource agent. For alerts, see `aisctl alert test --help`.

    With --json, `changed` is false if FILE was already in use.

    Exit status 75 means that another change or a membership change has come first, and nothing was changed;
    or that the change may have been committed, but has not been confirmed by all nodes. With --json, `result`
    is then "refused" or "unfinished".
    """
    texts, sources = read_files(paths)
    with Files() as files:
        proposal = Proposal(files.state(), texts, sources, allow_missing)
        applied = confirm_and_apply(files, proposal, f"Install {' and '.join(texts)} on all nodes?")
    output.result(*with_fence_test(proposal, *applied))
    return output.OK


@click.command()
@click.argument("name", required=False, type=click.Choice(FILE_NAMES))
@allow_missing_option
@output.yes_option
@output.json_option
def rollback(name: str | None, allow_missing: bool) -> int:
    """Undo the last `config apply`, `node add` or `node remove`, or the last one that changed the named file.

    The previous file is checked, shown and confirmed like a new one. A second rollback undoes the first.
    """
    with Files() as files:
        state = files.state()
        known = [revision for revision in state.revisions if name in (None, revision.name)]
        if not known:
            raise CommandError(
                f"there is nothing to roll back: aisctl has not changed {name or 'a file'} yet"
            )
        last = max(revision.generation for revision in known)
        texts = {revision.name: revision.previous for revision in known if revision.generation == last}
        proposal = Proposal(state, texts, allows_missing=allow_missing)
        applied = confirm_and_apply(files, proposal, f"Roll {' and '.join(texts)} back on all nodes?")
    output.result(*with_fence_test(proposal, *applied))
    return output.OK
