"""Reads the files that say which containers a unit has: its environment files, and those of Compose."""

from __future__ import annotations

import os
import re
from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from typing import Final

from aisexec.config.types.container_claims import Claim, Project, claims_of_unit
from aisexec_guard.core.containers import client_calls, commands_of
from aisexec_guard.core.unit_members import parse_properties

FILE_MAX: Final = 1 << 20
"""The most characters that are read of a file."""

_DEFAULT_FILES: Final = tuple(
    f"{stem}{part}.{suffix}"
    for part in ("", ".override")
    for stem in ("compose", "docker-compose")
    for suffix in ("yaml", "yml")
)
_LABEL: Final = "com.docker.compose."
_RESTARTING: Final = "always|unless-stopped|on-failure"
"""The policies under which Docker starts a container again after a power loss."""

_VARIABLE: Final = re.compile(r"^[ \t]*(?:export +)?(\w+)[ \t]*=[ \t]*[\"']?(.*?)[\"']?[ \t]*$", re.MULTILINE)
_ENVIRONMENT_FILE: Final = re.compile(r"^EnvironmentFiles=(.*) \(ignore_errors=\w+\)$", re.MULTILINE)
_NAME: Final = re.compile(r"^name:[ \t]*[\"']?([^\s\"']+)", re.MULTILINE)
_COMMENT: Final = re.compile(r"(?:^|[ \t])#.*", re.MULTILINE)
_SERVICES: Final = re.compile(r"^services:\s*?\n(( +)\S.*(?:\n(?: .*)?)*)", re.MULTILINE)
"""Matches the services of a Compose file, and the indentation of their names."""
_PROFILES: Final = re.compile(r"\bprofiles[\"']? *:")
_INHERITS: Final = re.compile(r"\bextends[\"']? *:|[\s\[]\*\w")
_OTHER_FILES: Final = re.compile(r"^include *:|\bextends *:[^:]*(?:service *:[^:]*)?file *:", re.MULTILINE)
_POLICY: Final = re.compile(rf"^[ \t]+restart:[ \t]*[\"']?({_RESTARTING})", re.MULTILINE)


def read_claims(shown: str) -> list[Claim]:
    """Return the containers of a unit, given what `systemctl show` prints for CLAIM_PROPERTIES."""
    import shlex  # imported late, because most services have no container

    properties = next(iter(parse_properties(shown)), {})
    if not any(map(client_calls, commands_of(properties, "ExecStart", "ExecStop", "ExecStopPost"))):
        return []  # without reading the unit's files
    variables: dict[str, str] = {}
    with suppress(ValueError):
        variables.update(word.partition("=")[::2] for word in shlex.split(properties.get("Environment", "")))
    return claims_of_unit(properties, variables | _read_variables(_ENVIRONMENT_FILE.findall(shown)))


def restart_policy(claims: Iterable[Claim]) -> str:
    """Describe the first policy with which the engine would start one of these containers, or return ""."""
    for claim in claims:
        if re.match(_RESTARTING, claim.policy):
            return f"`--restart {claim.policy}`"
        for path in _files_of(claim.project) if claim.project else ():
            if found := _POLICY.search(_read(path)):
                return f"the restart policy `{found[1]}` in {path}"
    return ""


def is_owned(claim: Claim, name: str, labels: Mapping[str, str]) -> bool:
    """Return True if a container is provably that of a claim's unit."""
    if not (claim.is_exact and is_claimed(claim, name, labels)):
        return False
    if claim.project is None or claim.project.services:
        return True
    # Compose starts a service that has a profile only on request.
    return not _may_have_profile(labels.get(f"{_LABEL}service", ""), _labelled_files(labels))


def is_claimed(claim: Claim, name: str, labels: Mapping[str, str]) -> bool:
    """Return True if a claim covers a container."""
    project = claim.project
    if project is None:
        return name == claim.name
    directory = labels.get(f"{_LABEL}project.working_dir")
    if not directory or labels.get(f"{_LABEL}oneoff") == "True":
        return False
    if project.services and labels.get(f"{_LABEL}service") not in project.services:
        return False
    if not _is_same(directory, project.directory):
        return False
    files = _labelled_files(labels)
    return _has_files(project, files) and _has_name(project, labels.get(f"{_LABEL}project", ""), files)


def _labelled_files(labels: Mapping[str, str]) -> list[str]:
    listed = labels.get(f"{_LABEL}project.config_files", "").split(",")
    return [os.path.join(labels[f"{_LABEL}project.working_dir"], path) for path in listed]


def _may_have_profile(service: str, files: Sequence[str]) -> bool:
    """Return True if the files that can be read give a service a profile, or leave that in doubt."""
    text = _COMMENT.sub("", "\n".join(map(_read, files)))
    own = "".join(
        definition
        for services, indent in _SERVICES.findall(text)
        for definition in re.split(rf"^{indent}(?=\S)", services, flags=re.MULTILINE)
        if definition.partition(":")[0].strip("\"'") == service
    )
    if own and not _INHERITS.search(own):
        return _PROFILES.search(own) is not None
    return bool(_PROFILES.search(text) or _OTHER_FILES.search(text))


def _has_files(project: Project, files: Sequence[str]) -> bool:
    """Return True if a container is from a project's files. One directory can have several projects."""
    listed = project.files or _read_variables(_env_files(project)).get("COMPOSE_FILE", "").split(":")
    own = [os.path.join(project.directory, path) for path in listed if path]
    if own:
        return len(own) == len(files) and all(map(_is_same, own, files))
    return all(os.path.basename(path) in _DEFAULT_FILES for path in files)


def _has_name(project: Project, name: str, files: Sequence[str]) -> bool:
    """Return True if a project has this name. The same files can also run under another one."""
    own = project.name or _read_variables(_env_files(project)).get("COMPOSE_PROJECT_NAME", "")
    if own:
        return "$" not in own and name == _normalised(own)
    texts = list(map(_read, files))
    if not any(texts):  # The files are on the service's disk, so nothing else can run from them here.
        return True
    names = [found for text in texts for found in _NAME.findall(text)]
    directories = project.directory, os.path.realpath(project.directory)
    return name in map(_normalised, names[-1:] or map(os.path.basename, directories))


def _normalised(name: str) -> str:
    return re.sub(r"[^-_a-z0-9]", "", name.lower()).lstrip("-_")


def _is_same(one: str, other: str) -> bool:
    return any(resolve(one) == resolve(other) for resolve in (os.path.normpath, os.path.realpath))


def _files_of(project: Project) -> Sequence[str]:
    return project.files or [os.path.join(project.directory, name) for name in _DEFAULT_FILES]


def _env_files(project: Project) -> Sequence[str]:
    return project.env_files or [os.path.join(project.directory, ".env")]


def _read_variables(paths: Iterable[str]) -> dict[str, str]:
    return dict(pair for path in paths for pair in _VARIABLE.findall(_read(path)))


def _read(path: str) -> str:
    """Return the text of a regular file, or "" if there is none that can be read."""
    with suppress(OSError, ValueError):
        if os.path.isfile(path):
            with open(path, encoding="utf-8", errors="replace") as file:
                return file.read(FILE_MAX)
    return ""
