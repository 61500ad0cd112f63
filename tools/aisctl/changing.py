"""The steps that all changes of the configuration share: check, show, ask and apply."""

from __future__ import annotations

import difflib
import os
import re
from collections.abc import Callable, Container, Iterator, Mapping
from dataclasses import dataclass, field, replace
from itertools import islice
from typing import Any

from aisexec.checking import read_configuration
from aisexec.config.amf.secrets import shown_lines
from aisexec.config.executive import executive_options
from aisexec.config.fence_plugs import REMEDY, shared_plugs
from aisexec.config.load import Loaded, file_paths
from aisexec.config.model import Effective
from aisexec.config.secrets import without_secrets
from aisexec.config.types.findings import Finding, Findings
from aisexec.config.types.hazards import touched_services
from aisexec.config.types.options import AMF_CONF, COROSYNC_CONF, FILE_NAMES, ExecutiveOptions
from aisexec.services.configuration.distribution.messages import Change, File, Outcome, Result, State
from aisexec_tools.aisctl import output
from aisexec_tools.aisctl.failover_preview import failover_preview
from aisexec_tools.aisctl.files_client import Files
from aisexec_tools.aisctl.output import CommandError


@dataclass(frozen=True)
class Proposal:
    """New texts for the files that a daemon has loaded."""

    state: State
    texts: Mapping[str, str | None]
    """The new text of each file by its name, or None to remove the file."""
    sources: Mapping[str, str] = field(default_factory=dict)
    """The path from which each text was read, to which messages then refer."""
    allows_missing: bool = False

    def request(self, *, is_check: bool) -> Change:
        """Return the request for the daemon, which refuses it if its files have changed meanwhile."""
        files = tuple(File(name, text) for name, text in self.texts.items())
        return Change(files, self.state.base, self.allows_missing, is_check)

    def diff(self) -> str:
        """Return a unified diff from the loaded files. It hides their secrets."""
        lines: list[str] = []
        for name, text in self.texts.items():
            labels = f"{name} (in use)", self.sources.get(name, f"{name} (new)")
            lines += _diff(name, dict(self.state.files)[name] or "", text or "", *labels)
        return "\n".join(lines)

    def lines(self, by_node: Mapping[str, Findings]) -> list[str]:
        """Return each of the nodes' findings once, after the nodes that report it."""
        nodes: dict[str, list[str]] = {}
        for node, findings in by_node.items():
            for finding in findings:
                nodes.setdefault(unlabelled(self._with_source(finding)), []).append(node)
        return [f"{', '.join(names)}: {line}" for line, names in nodes.items()]

    def _with_source(self, finding: Finding | str) -> Finding | str:
        """Name the operator's file in a finding about its content, instead of the path it is to have."""
        if isinstance(finding, str) or not finding.line:
            return finding
        return replace(finding, file=self.sources.get(os.path.basename(finding.file), finding.file))

    def has_changed(self, outcome: Outcome) -> bool:
        """Return True if the request has changed the configuration in use, or may yet do so."""
        if outcome.result not in (Result.APPLIED, Result.UNFINISHED):
            return False
        in_use = dict(self.state.files)
        is_new_text = any(in_use[name] != text for name, text in self.texts.items())
        return is_new_text or bool(outcome.services) or any(report.changes for report in outcome.nodes)

    def document(self, outcome: Outcome) -> dict[str, Any]:
        """Return the result for --json."""
        return {
            # Scripts know every refusal as "refused". The exit status shows whether to try again.
            "result": Result.REFUSED if outcome.result is Result.BUSY else outcome.result,
            **({} if outcome.result is Result.VALID else {"changed": self.has_changed(outcome)}),
            "files": list(self.texts),
            "diff": self.diff(),
            "services": [change._asdict() for change in outcome.services],
            "nodes": [_node_document(*report) for report in outcome.nodes],
            "absent": outcome.absent,
            "warnings": outcome.warnings,
            "reasons": outcome.reasons,
        }

    def effects(self, outcome: Outcome) -> Iterator[str]:
        """Yield the paragraphs that describe the change."""
        yield self.diff() or "The files in use on this node have the same text."
        keys = {
            report.node: [
                change if isinstance(change, str) else change.text
                for change in report.changes
            ]
            for report in outcome.nodes
        }
        own = [
            f"{node}: {line}"
            for node, lines in keys.items()
            for line in lines
            if not all(line in others for others in keys.values())
        ]
        if own:
            yield "\n".join(["The nodes' files differ, so these keys change on some nodes only:", *own])
        if COROSYNC_CONF in self.texts:
            yield from filter(None, [failover_preview(self.state.path, dict(self.state.files), self.texts)])
        yield service_table(outcome) or "No service starts, stops or restarts."


def _diff(name: str, old: str, new: str, old_label: str, new_label: str) -> Iterator[str]:
    """Compare the whole lines, so that a changed secret appears as a changed line, and then hide secrets."""
    lines = difflib.unified_diff(old.splitlines(), new.splitlines(), old_label, new_label, n=2, lineterm="")
    yield from islice(lines, 2)
    old_shown, new_shown = (
        list(map(without_secrets, text.splitlines())) if name == COROSYNC_CONF else shown_lines(text)
        for text in (old, new)
    )
    old_at = new_at = 0
    for line in lines:
        if hunk := re.match(r"@@ -(\d+)\S* \+(\d+)", line):
            old_at, new_at = int(hunk[1]) - 1, int(hunk[2]) - 1
            yield line
            continue
        mark = line[0]
        if mark == " ":  # a change above an unchanged line can decide whether it is a secret
            is_hidden = old_shown[old_at] != line[1:]
            yield mark + (old_shown[old_at] if is_hidden else new_shown[new_at])
        else:
            yield mark + (old_shown[old_at] if mark == "-" else new_shown[new_at])
        old_at += mark != "+"
        new_at += mark != "-"


def unlabelled(finding: Finding | str) -> str:
    """Return a finding's text without the label "warning", which `output.warn` puts in front of the line."""
    return finding if isinstance(finding, str) else str(replace(finding, is_warning=False))


def _node_document(node: str, errors: Findings, warnings: Findings, changes: Findings) -> dict[str, Any]:
    by_kind = {"errors": errors, "warnings": warnings, "changes": changes}
    return {"node": node, **{kind: list(map(str, findings)) for kind, findings in by_kind.items()}}


def service_table(outcome: Outcome) -> str:
    """Return what the change does to each service, or "" if it affects none."""
    rows = [(change.service, change.action.value, change.reason) for change in outcome.services]
    return output.table(("SERVICE", "ACTION", "REASON"), rows)


def submit(files: Files, proposal: Proposal, *, is_check: bool) -> Outcome:
    """Send a request. Print the warnings of a check, and raise CommandError unless the request succeeds."""
    outcome = files.change(proposal.request(is_check=is_check))
    if is_check:
        for line in proposal.lines({report.node: report.warnings for report in outcome.nodes}):
            output.warn(line)
        for line in outcome.warnings:
            output.warn(line)
    if outcome.result in (Result.VALID, Result.APPLIED):
        return outcome
    is_refused = outcome.result in (Result.REFUSED, Result.BUSY)
    lines = ["nothing was changed" if is_refused else "the change is not finished", *outcome.reasons]
    lines += proposal.lines({report.node: report.errors for report in outcome.nodes})
    errors = (error for report in outcome.nodes for error in report.errors)
    if proposal.sources and any(isinstance(error, Finding) and error.is_missing for error in errors):
        lines.append("If it appears only when the service runs, add --allow-missing.")
    status = output.FAILED if outcome.result is Result.REFUSED else output.TEMPORARY
    raise CommandError("\n".join(lines), status, proposal.document(outcome))


def checked(files: Files, proposal: Proposal) -> Outcome:
    """Run all checks of `config check`, `diff` and `apply`. Print the warnings, and raise on an error.

    Each running node checks the files against its own machine. A daemon does not run agents for their
    metadata, so this command does that for the files that an operator has written.
    """
    outcome = submit(files, proposal, is_check=True)
    if not proposal.sources:
        return outcome
    path, texts, sources = proposal.state.path, proposal.texts, proposal.sources
    # Only the difference counts: the daemons have made the quick checks, and in their own environment.
    quick, slow = (read_configuration(path, thoroughly=flag, replaced=texts)[0] for flag in (False, True))
    if COROSYNC_CONF in texts:
        _refuse_shared_plugs(quick)
    known = {str(warning) for report in outcome.nodes for warning in report.warnings}
    known.update(map(str, quick.problems.found))
    known.update(str(problem) for problem in slow.warnings if problem.hazard)  # the daemons have judged them
    errors, warnings = _findings(slow, path, sources, known)
    for warning in warnings:
        output.warn(unlabelled(warning))
    outcome = outcome._replace(warnings=(*outcome.warnings, *map(str, warnings)))
    if wrong := tuple(map(str, errors)):
        document = proposal.document(outcome._replace(result=Result.REFUSED, reasons=wrong))
        raise CommandError("\n".join(["the check has failed on this node", *wrong]), details=document)
    return outcome


def checked_here(
    main_file: str,
    texts: Mapping[str, str | None],
    sources: Mapping[str, str],
    allow_missing: bool,
    in_use: Mapping[str, str | None] | None = None,
) -> dict[str, Any]:
    """Like `checked`, on this node only. Return the result for --json.

    `in_use` has the files that the daemon has loaded, if it has answered.
    """
    paths = file_paths(main_file)
    strict = [] if allow_missing else [paths[name] for name in texts or FILE_NAMES]
    loaded, _, config = read_configuration(main_file, thoroughly=True, replaced=texts, strict=strict)
    if config is not None:
        _refuse_hazards(loaded, config, main_file, in_use)
    elif allow_missing and list(texts) == [AMF_CONF]:
        _excuse_other_machine(loaded)
    errors, warnings = _findings(loaded, main_file, sources)
    for warning in warnings:
        output.warn(unlabelled(warning))
    document = {
        "result": "refused" if errors else "valid",
        "files": list(loaded.texts),
        "nodes": [_node_document(os.uname().nodename, errors, warnings, ())],
    }
    if errors:
        lines = ["the check has failed on this node", *map(str, errors)]
        if any(error.hazard and error.hazard.uuid for error in loaded.errors):
            lines.append("Only a check on all nodes can show that they have different file systems.")
        raise CommandError("\n".join(lines), details=document)
    if COROSYNC_CONF in (texts or FILE_NAMES):
        _refuse_shared_plugs(loaded)
    return document


def _excuse_other_machine(loaded: Loaded) -> None:
    """Make warnings of corosync.conf's errors if this machine cannot find itself among the nodes."""
    if any(error.may_pass and error.where.file == loaded.path for error in loaded.errors):
        loaded.problems.found = [
            replace(problem, warning=True) if problem.where.file == loaded.path else problem
            for problem in loaded.problems.found
        ]


def _refuse_hazards(
    loaded: Loaded, config: Effective, main_file: str, in_use: Mapping[str, str | None] | None
) -> None:
    """Make errors of the hazards of each service that differs from the installed one."""
    if not (hazards := [problem.hazard for problem in loaded.warnings if problem.hazard]):
        return
    before, _, installed = read_configuration(main_file, replaced=in_use)
    # Files that no daemon is known to use may be about to get their first start.
    is_new = in_use is None and before.texts == loaded.texts
    old = ExecutiveOptions() if is_new or installed is None else executive_options(installed)
    touched = touched_services(old, executive_options(config), hazards)
    loaded.problems.found = [
        replace(problem, warning=False) if problem.hazard and problem.hazard.service in touched else problem
        for problem in loaded.problems.found
    ]


def _refuse_shared_plugs(loaded: Loaded) -> None:
    """Refuse fences that hit the wrong machine even with --allow-missing, which waives all objections."""
    for shared in shared_plugs(loaded.values):
        raise CommandError(f"{shared.text}; {REMEDY}", details={"result": "refused", "changed": False})


def _findings(
    loaded: Loaded, main_file: str, sources: Mapping[str, str], known: Container[str] = ()
) -> list[Findings]:
    """Return the errors and the warnings that are not `known`. They name the operator's files."""
    renamed = {file_paths(main_file)[name]: source for name, source in sources.items()}
    return [
        tuple(
            replace(problem.finding(), file=renamed.get(problem.where.file, problem.where.file))
            for problem in problems
            if str(problem) not in known
        )
        for problems in (loaded.errors, loaded.warnings)
    ]


def confirm_and_apply(
    files: Files, proposal: Proposal, question: str, on_confirmed: Callable[[], None] = lambda: None
) -> tuple[dict[str, Any], str]:
    """Check a proposal, show it, ask and apply it. Return the result as JSON and as text."""
    preview = checked(files, proposal)
    output.note("\n\n".join(proposal.effects(preview)) + "\n")
    output.confirm(question)
    on_confirmed()
    outcome = submit(files, proposal, is_check=False)
    _warn_of_late_findings(proposal, preview, outcome)
    text = f"Applied {' and '.join(proposal.texts)} on {', '.join(report.node for report in outcome.nodes)}."
    if outcome.absent:
        text += f" Nodes that are down get the change when they return: {', '.join(outcome.absent)}."
    return proposal.document(outcome), text


def _warn_of_late_findings(proposal: Proposal, preview: Outcome, outcome: Outcome) -> None:
    """Print what the nodes have found since the preview, because --allow-missing has accepted that, too."""
    shown = {(report.node, warning) for report in preview.nodes for warning in report.warnings}
    late = {
        report.node: tuple(warning for warning in report.warnings if (report.node, warning) not in shown)
        for report in outcome.nodes
    }
    for line in proposal.lines(late):
        output.warn(line)


def with_fence_test(proposal: Proposal, document: dict[str, Any], text: str) -> tuple[dict[str, Any], str]:
    """Test the fence devices that an applied change has altered, and add that to its result."""
    if COROSYNC_CONF not in proposal.texts:
        return document, text
    from aisexec_tools.common.amf import fence_commands

    old, new = (
        read_configuration(proposal.state.path, thoroughly=False, replaced=texts)[0].values
        for texts in (dict(proposal.state.files), proposal.texts)
    )
    tests = fence_commands.check_changed(old, new)
    if problem := fence_commands.failure_of(tests):
        output.warn(f"the change is applied, but {problem}; repair that, or run `aisctl config rollback`")
    table = output.table(fence_commands.TEST_HEAD, fence_commands.device_table(tests))
    text += f"\n\nTest of the changed fence devices, from this node:\n{table}" if tests else ""
    return document | {"fence_tests": [test.as_json() for test in tests]}, text
