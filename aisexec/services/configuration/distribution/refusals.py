"""Decides what refuses a valid change: hazards (see aisexec.config.types.hazards), and older members."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import replace

from aisexec.config.types.cluster import Cluster
from aisexec.config.types.disk_identity import UNCOMPARED, DiskUse, compare_disks
from aisexec.config.types.findings import Finding, Findings, Hazard
from aisexec.config.types.hazards import services_with_own_disks, touched_services
from aisexec.config.types.options import ExecutiveOptions
from aisexec.config.types.wrappers import url_of
from aisexec.services.base.messages import LEVEL_2_2_0
from aisexec.services.configuration.distribution.limits import REPORT_LINES_MAX
from aisexec.services.configuration.distribution.messages import Verdict


def refuse_hazards(
    old: ExecutiveOptions, new: ExecutiveOptions, found: Findings
) -> tuple[Findings, Findings]:
    """Split a node's warnings into the hazards that refuse the change, as errors, and the others."""
    touched = touched_services(old, new, _hazards(found))
    errors: list[Finding] = []
    warnings: list[Finding | str] = []
    for finding in found:
        if isinstance(finding, Finding) and finding.hazard and finding.hazard.service in touched:
            errors.append(replace(finding, is_warning=False))
        else:
            warnings.append(finding)
    return tuple(errors), tuple(warnings)


def refuse_new_checks(cluster: Cluster, protocol_level: int) -> str:
    """Return why a member cannot read these definitions from amf.conf, or an empty string."""
    for group in cluster.groups if protocol_level < LEVEL_2_2_0 else ():
        steps = [step for number in group.units for step in cluster.units[number].components]
        checks = (*(step.check for step in steps), *group.node_checks, *group.role_checks)
        urls = [check.argv[-1] for check in checks if check is not None and url_of(check.argv)]
        uses = {
            "an https:// check": any(url.startswith("https://") for url in urls),
            "a check with a host name": any(" " in url for url in urls),
            "a check that only reports": any(step.check_only_reports for step in steps),
        }
        for form in filter(uses.get, uses):
            what = f"Service {group.label} has {form}, which needs aisexec 2.2.0"
            return f"{what}, but a node runs 2.1.0. Finish the upgrade first."
    return ""


def with_compared_disks(
    verdicts: Mapping[int, Verdict],
    disks: Mapping[int, Sequence[DiskUse]],
    old: ExecutiveOptions,
    new: ExecutiveOptions,
) -> dict[int, Verdict]:
    """Replace the members' doubts about their disks with what a comparison of those disks shows."""
    found: dict[int, dict[Finding, None]] = {}
    for nodeid, finding in compare_disks(new.amf, disks, new.names):
        found.setdefault(nodeid, {})[finding] = None
    compared = dict(verdicts)
    for nodeid in disks.keys() & verdicts.keys():
        verdict = verdicts[nodeid]
        errors, warnings = refuse_hazards(old, new, tuple(found.get(nodeid, ())))
        kept = tuple(one for one in verdict.warnings if _hazards((one,)) != [UNCOMPARED])
        compared[nodeid] = verdict._replace(
            errors=verdict.errors + errors[:REPORT_LINES_MAX], warnings=kept + warnings[:REPORT_LINES_MAX]
        )
    return compared


def without_own_disks(verdicts: Mapping[int, Verdict], cluster: Cluster) -> dict[int, Verdict]:
    """Drop the hazards of the disks that the verdicts prove to be local."""
    found = {nodeid: _hazards(verdict.errors + verdict.warnings) for nodeid, verdict in verdicts.items()}
    own = services_with_own_disks(cluster, found) if any(found.values()) else set()

    def is_local(finding: Finding | str) -> bool:
        return any(hazard.is_disk and hazard.service in own for hazard in _hazards((finding,)))

    def remaining(findings: Findings) -> Findings:
        kept = (finding for finding in findings if not is_local(finding))
        # The client needs only the texts, because the daemons have judged the hazards.
        return tuple(one if isinstance(one, str) else replace(one, hazard=None) for one in kept)

    return {
        nodeid: verdict._replace(errors=remaining(verdict.errors), warnings=remaining(verdict.warnings))
        for nodeid, verdict in verdicts.items()
    }


def _hazards(findings: Findings) -> list[Hazard]:
    return [one.hazard for one in findings if isinstance(one, Finding) and one.hazard]
