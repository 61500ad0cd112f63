"""Formats the results of a rehearsal as text and as JSON data."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from textwrap import wrap
from typing import Any, Final

from aisexec_tools.sim.rehearsal.edits import Edit
from aisexec_tools.sim.rehearsal.failures import Failure, listed
from aisexec_tools.sim.rehearsal.files import Files
from aisexec_tools.sim.rehearsal.findings import Finding, Problem, TestedRemedy
from aisexec_tools.sim.rehearsal.rehearsal import DowntimeStats, Results
from aisexec_tools.sim.rehearsal.wording import all_of, headline, reason, seconds, when

WIDTH: Final = 100
UNKNOWN: Final = "unknown"
TWO: Final = 2
MORE_TIME: Final = 300
ENDS: Final = (Problem.DOWN, Problem.NEVER, Problem.RESET)
FINDINGS_SHOWN: Final = 5
NEWLINE: Final = b"\n"
LINES_SHOWN: Final = 9
"""The limit of lines shown for one remedy. The omitted ones usually repeat for further nodes."""


def report(results: Results, files: Files, *, everything: bool = False) -> str:
    """Return the text report. `everything` includes all findings and remedies (`--all`)."""
    names = results.model.names
    left = f" of {results.wanted}" if results.runs < results.wanted else ""
    title = results.model.name or files.corosync.name
    lines = [f"{title}: {listed(list(names.values()))}; {results.runs}{left} scenarios simulated", ""]
    if files.is_dummy:
        lines[1:1] = ["There is no amf.conf: using a dummy service 'app' that can run on any node."]
    if self_managed := results.model.self_managed:
        who = listed([one.label for one in self_managed])
        lines[-1:-1] = [f"Not simulated, because their programs control their own roles: {who}."]
    if disabled := [one.label for one in results.model.left_out if not one.enabled]:
        lines[-1:-1] = [f"Not simulated, because they are disabled: {listed(disabled)}."]
    if users := [one.label for one in results.model.left_out if one.enabled and one not in self_managed]:
        lines[-1:-1] = [f"Not simulated, because they depend on those: {listed(users)}."]
    if results.runs < results.wanted:
        lines[-1:-1] = ["INCOMPLETE: the scenarios that were skipped may cause longer or permanent outages."]
    lines += _table(results)
    if everything:
        lines += _alone(results)
    if not any(one.size <= 1 for one in results.findings):
        some = (
            "No single failure" if results.runs == results.wanted else "None of the simulated single failures"
        )
        lines += ["", f"{some} causes a permanent outage."]
    important = [one for one in results.findings if one.tried or one.size <= 1 or everything]
    shown = important if everything else important[:FINDINGS_SHOWN]
    for finding in shown:
        lines += ["", *_finding(finding, results, files, everything=everything)]
    if hidden := len(results.findings) - len(shown):
        lines += ["", f"{hidden} more findings need several failures at once; use --all to see them"]
    if results.runs < results.wanted:
        late = f"{results.wanted - results.runs} scenarios skipped (time limit); try --seconds {MORE_TIME}"
        lines += ["", late]
    if len(names) > TWO and not results.knows_switches:
        some = " ".join(list(names.values())[-2:])
        lines += ["", f'If nodes share a switch, name them to test its failure: --together "{some}"']
    return "\n".join(line.rstrip() for line in lines) + "\n"


def _table(results: Results) -> Iterator[str]:
    """Yield the table of each service's median downtime, worst downtime and permanent outages."""
    rows = [("SERVICE", "DOWNTIME", "WORST CASE", "PERMANENT OUTAGE")]
    is_complete = results.runs == results.wanted
    for times in results.times:
        typical, worst = seconds(times.median_downtime), "0 s"
        if times.scenario:
            failures = all_of(times.scenario.failures, results.model.names)
            worst = f"{'' if is_complete else 'at least '}{seconds(times.worst)}, when {failures}"
        elif not is_complete:
            worst = UNKNOWN
        if not (is_complete or times.median_downtime):
            typical = UNKNOWN
        rows.append((times.service, typical, worst, _smallest(results, times)))
    widths = [max(len(row[place]) for row in rows) for place in range(3)]
    for row in rows:
        if sum(widths) + len(row[3]) + 6 <= WIDTH:
            yield "  ".join([*(text.ljust(width) for text, width in zip(row, widths, strict=False)), row[3]])
        elif row is not rows[0]:
            begin = f"{row[0]}: typical downtime {row[1]}; worst {row[2]}; permanent outage: {row[3]}."
            yield from wrap(begin, WIDTH, subsequent_indent="  ")


def _alone(results: Results) -> Iterator[str]:
    """Yield the downtime that each single failure causes."""
    for service, longest in results.alone.items():
        yield from ("", f"Downtime of {service}")
        for failure, downtime in longest.items():
            if downtime:
                time = "forever" if downtime == float("inf") else seconds(downtime)
                yield f"  {time:<8}  when {failure.text(results.model.names)}"


def _smallest(results: Results, times: DowntimeStats) -> str:
    """Describe the smallest set of failures that stops the service permanently."""
    ending = [one for one in results.findings if times.service in one.services and one.problem in ENDS]
    if not ending:
        return "none found" if results.runs == results.wanted else UNKNOWN
    scenarios = min(ending, key=lambda one: one.size).scenarios
    smallest = min(scenarios, key=lambda one: len(one.failures))
    what = all_of(smallest.failures, results.model.names)
    return f"when {what}" if what else "it does not start"


def _finding(finding: Finding, results: Results, files: Files, *, everything: bool) -> Iterator[str]:
    yield headline(finding)
    about = when(finding.scenarios, results.model.names)
    why = reason(finding)
    text = (f"when {about}" if about else "even without a failure") + (f": {why}." if why else ".")
    yield from wrap(text, WIDTH, initial_indent="  ", subsequent_indent="  ")
    for place, tried in enumerate(finding.tried[: None if everything else 1]):
        yield from _remedy(tried, files, "alternative fix" if place else "fix")
    if everything:
        yield from (f"  aisctl service why would say: {line}" for line in finding.reasons)


def _remedy(tried: TestedRemedy, files: Files, word: str) -> Iterator[str]:
    then = f"downtime {seconds(tried.downtime)}" if tried.downtime else "no downtime"
    yield f"  {word} (simulated: {then}):"
    shown = [
        line
        for edit in sorted(tried.remedy.edits, key=lambda one: (one.amf, one.line))
        for line in _edit(edit, files)
    ]
    yield from shown[:LINES_SHOWN]
    if len(shown) > LINES_SHOWN:
        yield f"      ... and {len(shown) - LINES_SHOWN} more lines like these"
    if tried.remedy.note:
        yield from wrap(f"({tried.remedy.note})", WIDTH, initial_indent="      ", subsequent_indent="      ")


def _edit(edit: Edit, files: Files) -> Iterator[str]:
    """Yield an edit in diff style: - for a removed line, + for one added after the given line number."""
    file = files.amf if edit.amf else files.corosync
    place = f"      {file.name}:{edit.line}"
    if edit.replaces:
        yield f"{place}  - {file.text.split(NEWLINE)[edit.line - 1].decode('utf-8', 'replace').strip()}"
    lines = edit.text.split("\n") if edit.text else []
    margin = min((len(line) - len(line.lstrip()) for line in lines), default=0)
    yield from (f"{place}  + {line[margin:]}" for line in lines)


def data(results: Results, files: Files) -> dict[str, Any]:
    """Return the results for the JSON output."""
    names = results.model.names

    def descriptions(failures: Sequence[Failure]) -> list[str]:
        return [one.text(names) for one in failures]

    return {
        "cluster": results.model.name,
        "nodes": list(names.values()),
        "left_out": [one.label for one in results.model.left_out],
        "runs": results.runs,
        "runs_wanted": results.wanted,
        "complete": results.runs == results.wanted,
        "services": [
            {
                "name": one.service,
                "away_middle": round(one.median_downtime, 2),
                "away_worst": round(one.worst, 2),
                "alone": [
                    {
                        "failure": failure.text(names),
                        "away": None if downtime == float("inf") else round(downtime, 2),
                    }
                    for failure, downtime in results.alone[one.service].items()
                ],
                "worst": descriptions(one.scenario.failures) if one.scenario is not None else [],
            }
            for one in results.times
        ],
        "findings": [
            {
                "what": finding.problem.value,
                "services": list(finding.services),
                "why": reason(finding),
                "twice": round(finding.seconds, 2),
                "failures": [descriptions(scenario.failures) for scenario in finding.scenarios],
                "remedies": [
                    {
                        "away": round(tried.downtime, 2),
                        "needs": tried.remedy.note,
                        "lines": [
                            {
                                "file": (files.amf if edit.amf else files.corosync).name,
                                "line": edit.line,
                                "replaces": edit.replaces,
                                "text": edit.text,
                            }
                            for edit in tried.remedy.edits
                        ],
                    }
                    for tried in finding.tried
                ],
            }
            for finding in results.findings
        ],
    }
