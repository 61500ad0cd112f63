"""Read and validate the configuration files. effective.py then derives the values for this machine."""

from __future__ import annotations

import os
from collections.abc import Mapping
from dataclasses import dataclass, field, replace

from aisexec.config.amf.grammar import Block
from aisexec.config.amf.grammar import parse as parse_amf
from aisexec.config.amf.load import amf_path, is_old_path, read_amf
from aisexec.config.checks import check_sections, check_values
from aisexec.config.files import advice_for, read_file
from aisexec.config.gateway import check_gateway
from aisexec.config.grammar import Section, parse
from aisexec.config.old_form import translate
from aisexec.config.paths import DEFAULT_PATH, config_path, is_in_openais_directory, is_named_as_in_openais
from aisexec.config.problems import Problem, Problems, Where, exit_code_of
from aisexec.config.schema import Values, validate
from aisexec.config.types.options import AMF_CONF, COROSYNC_CONF
from aisexec.config.uidgid import UidGid, admit_ais, from_directory, from_sections
from aisexec.exit_codes import ExitCode

PARSER_VARIABLES = ("COROSYNC_DEFAULT_CONFIG_IFACE", "OPENAIS_DEFAULT_CONFIG_IFACE")
OWN_PARSERS = ("", "corosync_parser", "aisparser")
"""Parser module names of older versions that select the corosync.conf grammar."""

_LATER_SECTIONS = ("nodelist", "uidgid", "rights")

OLD_PATH_CAUSE = "this node uses this file for its services, because /etc/corosync has no amf.conf"
OLD_PATH_ADVICE = "move it there, and run `corosync-cfgtool -R`"


@dataclass(slots=True)
class Loaded:
    """A configuration that has been read. `problems` holds the errors and warnings found so far."""

    path: str
    root: Section
    """The parse tree of the main file."""
    values: Values
    """The converted values of the main file, including defaults."""
    admitted: UidGid
    amf: Block | None = None
    """The parse tree of amf.conf, or None if there is none."""
    problems: Problems = field(default_factory=Problems)
    readable: bool = True
    """False if the main file could not be read or parsed, in which case no further checks run."""
    texts: dict[str, str] = field(default_factory=dict, repr=False)
    """The text of corosync.conf and amf.conf as they were read, by name."""
    path_warning: str = ""
    """The warning for the status if amf.conf is not where an operator would look."""

    @property
    def errors(self) -> list[Problem]:
        return self.problems.errors

    @property
    def exit_code(self) -> ExitCode:
        """The exit status that corosync would use for these errors, or 0 if there are none."""
        return exit_code_of(self.problems.found)

    @property
    def may_pass(self) -> bool:
        """True if there are errors and all of them may disappear once the network is up."""
        return bool(self.errors) and all(error.may_pass for error in self.errors)

    @property
    def warnings(self) -> list[Problem]:
        return self.problems.warnings

    @property
    def is_from_openais(self) -> bool:
        """True if the main file is in /etc/ais."""
        return is_in_openais_directory(self.path)


def file_paths(main_file: str, environ: Mapping[str, str] = os.environ) -> dict[str, str]:
    """Return where corosync.conf and amf.conf are, or are to be created, by name."""
    beside = os.path.join(os.path.dirname(main_file) or ".", AMF_CONF)
    return {COROSYNC_CONF: main_file, AMF_CONF: amf_path(main_file, environ) or beside}


def as_text(data: bytes) -> str:
    """Decode a file so that `as_bytes` restores it exactly, even if it is not UTF-8."""
    return data.decode("utf-8", "surrogateescape")


def as_bytes(text: str | None) -> bytes | None:
    """Return the content of a file that `as_text` has decoded, or None for a file that does not exist."""
    return None if text is None else text.encode("utf-8", "surrogateescape")


def load(
    path: str | None = None,
    environ: Mapping[str, str] = os.environ,
    replaced: Mapping[str, str | None] | None = None,
) -> Loaded:
    """Read and validate the main file, uidgid.d and amf.conf. Errors go to `Loaded.problems` and are not
    raised. `replaced` gives texts to use instead of the files with those names; None means no file.
    """
    contents = {name: as_bytes(text) for name, text in (replaced or {}).items()}
    file = config_path(path, environ)
    problems = Problems()
    for name in PARSER_VARIABLES:
        if environ.get(name, "").split(":")[-1] not in OWN_PARSERS:
            what = f"{environ[name]!r} has no effect"
            problems.warning(Where(name), what, "the file is always read in corosync.conf syntax")
    data = contents[COROSYNC_CONF] or b"" if COROSYNC_CONF in contents else _read(file, problems)
    root, syntax = parse(data if data is not None else b"", file)
    if syntax.errors:
        # Report only the syntax errors, because other errors could be their consequences.
        problems.found.extend(syntax.found)
        nothing, _ = validate(Section("", "", Where(file)))
        return Loaded(file, root, nothing, UidGid(), None, problems, readable=False)
    reading = Problems()
    translate(root, reading)
    values, wrong = validate(root)
    admitted = UidGid()
    amf, path_warning = None, ""
    if data is not None:
        reading.found.extend(wrong.found)
        from_sections(root, admitted, reading)
        from_directory(os.path.join(os.path.dirname(file) or ".", "uidgid.d"), admitted, reading)
        # With these settings, the file is not one of OpenAIS, and its author has not meant to admit `ais`.
        is_later_form = admitted.uids or admitted.gids or any(map(root.named, _LATER_SECTIONS))
        if is_in_openais_directory(file) or (is_named_as_in_openais(file, environ) and not is_later_form):
            admit_ais(admitted)
        if is_in_openais_directory(file):
            from_directory(os.path.join(os.path.dirname(DEFAULT_PATH), "uidgid.d"), admitted, reading)
        problems.found.extend(_early(problem) for problem in reading.found)
        check_sections(root, problems)
        check_values(values, problems)
        check_gateway(values, problems)
        is_enabled = values.one("amf").value("mode") == "enabled"
        if AMF_CONF not in contents and (path := amf_path(file, environ)) is not None:
            contents[AMF_CONF] = read_amf(path, problems if is_enabled else Problems())
        if is_enabled and (services := contents.get(AMF_CONF)) is not None:
            path = file_paths(file, environ)[AMF_CONF]
            amf = parse_amf(services, path, problems)
            if is_old_path(path, file, environ):
                problems.warning(Where(path), OLD_PATH_CAUSE, OLD_PATH_ADVICE)
                path_warning = f"{path}: {OLD_PATH_CAUSE}; {OLD_PATH_ADVICE}."
    texts = {
        name: as_text(one) for name, one in (contents | {COROSYNC_CONF: data}).items() if one is not None
    }
    return Loaded(file, root, values, admitted, amf, problems, data is not None, texts, path_warning)


def _early(problem: Problem) -> Problem:
    return replace(problem, early=problem.exit_code is ExitCode.MAIN_CONFIG_READ)


def _read(path: str, problems: Problems) -> bytes | None:
    try:
        return read_file(path)
    except (OSError, ValueError) as error:
        reason = getattr(error, "strerror", None) or str(error)
        advice = advice_for(error, "use -c FILE to select another file")
        if path == DEFAULT_PATH and not os.path.lexists(path):
            advice = f"create a cluster with `aisctl init`, try one node with `aisexec --dev`, or {advice}"
        problems.error(Where(path), f"can't read file: {reason}", advice)
        return None
