"""The schema of corosync.conf (the files *.spec) and the validation of a parsed file against it."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from functools import cache
from pathlib import Path
from typing import Any

from configobj import ConfigObj
from configobj.validate import ValidateError, Validator

from aisexec.config.grammar import Item, Section
from aisexec.config.kinds import CHECKS, REPEATED, BadValueError
from aisexec.config.limits import SUGGESTIONS_MAX
from aisexec.config.problems import Problems, Where
from aisexec.config.secrets import SECRET
from aisexec.config.stray_text import inner, stray_text_in
from aisexec.exit_codes import ExitCode
from aisexec_ipc.structure import NamedTuple

MANY = "__many__"
"""configobj's name for the specification that applies to all sections not listed by name."""

MANY_KEYS = "___many___"
"""configobj's name for the specification that applies to all keys not listed by name."""

OLD_SECTIONS = {
    "aisexec": "it set the user and group in corosync 1.x; use section uidgid to admit other users",
    "event": "the OpenAIS event settings are not supported; use section evt",
    "logging.logger": "subsystems are now configured by logger_subsys sections, with 'subsys: NAME'",
    "network": "write 'version: 2' in section totem, with an interface section and a nodelist, instead",
    "nozzle": "the network device over knet is not supported",
    "service": "it starts nothing since corosync 2; start Pacemaker with 'systemctl enable --now pacemaker'",
}
"""Obsolete sections, which are accepted but ignored, and the hint in their warning."""


REMOVE_HINT = "remove it"
"""The hint for an unknown name that resembles no known one."""

CLOSED = frozenset({"uidgid"})
"""Sections in which corosync rejects unknown keys."""


def transport_named(written: str) -> str:
    """Return the transport that a value of totem.transport selects."""
    return "iba" if written == "rdma" else written


class KeyInfo(NamedTuple):
    """The schema entry of a key. `section` is a dotted path, and `default` is a converted value."""

    section: str
    key: str
    kind: str
    options: tuple[str, ...]
    default: object
    required: bool
    unit: str
    change: str
    doc: str
    knet: str
    """The value of `change` with transport knet."""
    on: tuple[str, ...]
    """The only transports to which the key applies, or () if it applies to all."""

    def change_on(self, transport: str) -> str:
        """Return when a new value takes effect with this transport: "live", "reload", "start" or "ignored".
        """
        if self.on and transport not in self.on:
            return "ignored"
        return self.knet if transport == "knet" else self.change


class Setting(NamedTuple):
    """A converted value and its position in the file. `where` is None for a default."""

    value: Any
    where: Where | None


@dataclass(slots=True)
class Values:
    """A validated section: its settings by key, its subsections by name (in file order)."""

    path: str
    where: Where
    written: bool
    settings: dict[str, Setting] = field(default_factory=dict)
    defaults: dict[str, Any] = field(default_factory=dict)
    wrong: set[str] = field(default_factory=set)
    """Keys whose value was rejected and replaced by the default."""
    children: dict[str, list[Values]] = field(default_factory=dict)
    items: list[Item] = field(default_factory=list)
    misspelt: dict[str, Item] = field(default_factory=dict)
    """Unknown keys, each stored under the known key that it most resembles."""

    def value(self, key: str) -> Any:
        """Return a key's value, or its default if the key is absent or invalid."""
        return self.settings[key].value

    def where_of(self, key: str) -> Where:
        """Return the position of a key, or that of the section if the key is absent."""
        return self.settings[key].where or self.where

    def given(self, key: str) -> bool:
        """Return True if the file sets the key to a valid value."""
        return self.settings[key].where is not None

    def one(self, name: str) -> Values:
        """Return the named subsection. If the file omits it, the result holds only defaults."""
        return self.children[name][0]

    def all(self, name: str) -> list[Values]:
        """Return all occurrences of a repeatable subsection."""
        return self.children.get(name, [])


@cache
def specification() -> Any:
    """Return the ConfigObj configspec made of corosync.spec followed by the services' .spec files."""
    files = list(Path(__file__).parent.glob("*.spec"))
    files.sort(key=lambda file: (file.name != "corosync.spec", file.name))
    lines = [line for file in files for line in file.read_text("utf-8").splitlines()]
    return ConfigObj(
        lines, _inspec=True, interpolation=False, list_values=False, raise_errors=True
    )


@cache
def keys() -> tuple[KeyInfo, ...]:
    """Return all keys in schema order."""
    return tuple(_keys_of(specification(), ""))


def section_docs() -> dict[str, str]:
    """Return the description of each section, keyed by dotted path."""
    return {path: doc for path, doc, _ in _sections_of(specification(), "")}


def open_sections() -> frozenset[str]:
    """Return the dotted paths of the sections that accept arbitrary keys."""
    return frozenset(path for path, _, spec in _sections_of(specification(), "") if _is_open(spec))


def validate(root: Section) -> tuple[Values, Problems]:
    """Validate a parsed file against the schema, and return the converted values and all problems.

    An invalid or missing value is replaced by its default, or None, so that later checks can still run.
    """
    problems = Problems()
    plain: dict[str, Any] = {}
    values = _arrange([root], specification(), "", plain, problems)
    config = ConfigObj(plain, configspec=specification(), interpolation=False, list_values=False)
    result = config.validate(Validator(CHECKS), preserve_errors=True)
    _convert(values, config, result, problems)
    return values, problems


def suggestion(name: str, known: list[str]) -> str:
    """Return a hint for an unknown key: a similar name, the section that it belongs in, or to remove it."""
    near = nearest(name, known)
    if near:
        return f"did you mean {near!r}?"
    home = _homes().get(name)
    return f"it belongs in section {home}" if home else REMOVE_HINT


def nearest(name: str, known: list[str]) -> str:
    """Return the known name most similar to `name`, the first one on a tie, or "" if none is similar."""
    import difflib  # imported late because only errors need it

    likely = difflib.get_close_matches(name, known, n=len(known) or 1, cutoff=0.6)
    ratio = {each: difflib.SequenceMatcher(None, each, name).ratio() for each in known if each in likely}
    return max(ratio, key=lambda each: ratio[each], default="")


@cache
def _homes() -> dict[str, str]:
    """Map each key name to the first section that has it."""
    homes: dict[str, str] = {}
    for info in keys():
        homes.setdefault(info.key, info.section)
    return homes


def _repeated(spec: Any) -> bool:
    return not spec.scalars and spec.sections == [MANY]


def _arrange(
    sections: list[Section], spec: Any, path: str, plain: dict[str, Any], problems: Problems
) -> Values:
    """Merge the occurrences of one section into `plain`, the nested mapping that ConfigObj validates."""
    first = sections[0]
    values = Values(path, first.where, written=True)
    for section in sections:
        for item in section.items:
            _arrange_item(item, spec, values, plain, problems)
    by_name: dict[str, list[Section]] = {}
    for section in sections:
        for child in section.sections:
            by_name.setdefault(child.name, []).append(child)
    for name, children in by_name.items():
        child_spec = _section_spec(name, children[0], spec, problems)
        if child_spec is None:
            continue
        child_path = f"{path}.{name}" if path else name
        plain[name] = {}
        if _repeated(child_spec):
            values.children[name] = [
                _arrange([child], child_spec[MANY], child_path, plain[name].setdefault(str(i), {}), problems)
                for i, child in enumerate(children)
            ]
        else:
            values.children[name] = [_arrange(children, child_spec, child_path, plain[name], problems)]
        if note := OLD_SECTIONS.get(child_path):
            problems.warning(children[0].where, f"section {child_path} has no effect", note)
    _fill_missing(values, spec)
    return values


def _arrange_item(
    item: Item, spec: Any, values: Values, plain: dict[str, Any], problems: Problems
) -> None:
    key, path = item.key, values.path
    if key in spec.scalars and key != MANY_KEYS:
        check = spec[key]
    elif MANY_KEYS in spec.scalars:
        check = spec[MANY_KEYS]
    else:
        what = f"unknown key {key!r} in section {path}" if path else f"unknown key {key!r}"
        known = [name for name in spec.scalars if name != MANY_KEYS]
        if key in spec.sections:
            write = "write it as a section"
        elif len(problems.found) < SUGGESTIONS_MAX:
            write = suggestion(key, known)
            values.misspelt.setdefault(nearest(key, known), item)
        else:
            write = REMOVE_HINT
        if path not in CLOSED and key not in spec.sections and (path or write == REMOVE_HINT):
            # Only warn: corosync stores unknown keys in cmap, where other tools may read them.
            problems.warning(item.where, f"{what} has no effect", write)
        else:
            problems.error(item.where, what, write, _exit_code(path))
        return
    values.items.append(item)
    if check.partition("(")[0] in REPEATED:
        plain.setdefault(key, []).append(item.text)
    else:
        earlier = values.settings.get(key)
        if earlier is not None and earlier.value != item.text:
            problems.warning(
                item.where,
                f"{_dotted(path, key)} is set more than once",
                f"the value at {earlier.where} is not used",
            )
        plain[key] = item.text
    values.settings[key] = Setting(item.text, item.where)


def _section_spec(name: str, section: Section, spec: Any, problems: Problems) -> Any:
    if name in spec.sections and name != MANY:
        return spec[name]
    if MANY in spec.sections and not _repeated(spec):
        return spec[MANY]
    if name in spec.scalars:
        problems.error(section.where, f"{section.path} is a key, not a section", f"write '{name}: value'")
        return None
    known = [known for known in spec.sections if known != MANY]
    near = None
    if len(problems.found) < SUGGESTIONS_MAX:
        import difflib

        near = difflib.get_close_matches(name, known, n=1, cutoff=0.75)
    if near:
        problems.error(section.where, f"unknown section {section.path!r}", f"did you mean {near[0]!r}?")
    else:
        # Only warn: corosync stores unknown sections in cmap for other programs.
        note = "aisexec only stores it in cmap, for other programs"
        problems.warning(section.where, f"unknown section {section.path!r}", note)
    return None


def _fill_missing(values: Values, spec: Any) -> None:
    for name in spec.sections:
        if name == MANY or name in values.children:
            continue
        path = f"{values.path}.{name}" if values.path else name
        child = Values(path, values.where, written=False)
        if _repeated(spec[name]):
            values.children[name] = []
        else:
            values.children[name] = [child]
            _fill_missing(child, spec[name])


def _convert(values: Values, config: Any, result: Any, problems: Problems) -> None:
    """Replace texts by converted values and report what `ConfigObj.validate` rejected."""
    spec = config.configspec
    outcome: Mapping[str, Any] = result if isinstance(result, dict) else {}
    values.defaults = dict(config.default_values)
    for key in config.scalars:
        error = outcome.get(key, result is not False)
        where = values.settings[key].where if key in values.settings else None
        if error is True:
            values.settings[key] = Setting(config[key], where)
            if where is not None and key in spec.scalars:
                _check_text(values.path, key, config[key], where, problems)
            continue
        values.wrong.add(key)
        _report(values, key, config[key], error, spec, problems)
        values.settings[key] = Setting(values.defaults.get(key), None)
    for key in spec.scalars:
        if key not in values.settings and key != MANY_KEYS:
            if values.written:
                typo = values.misspelt.get(key)
                spelt = "" if typo is None else f": the key is misspelt as {typo.key!r}"
                problems.error(
                    values.where if typo is None else typo.where,
                    f"{_dotted(values.path, key)} is missing{spelt}",
                    _how_to_write(spec, key),
                )
            values.settings[key] = Setting(None, None)
    for name, children in values.children.items():
        section, sub_result = config[name], outcome.get(name, result)
        if _is_repeated(section):
            for i, child in enumerate(children):
                part = sub_result.get(str(i)) if isinstance(sub_result, dict) else sub_result
                _convert(child, section[str(i)], part, problems)
        else:
            _convert(children[0], section, sub_result, problems)


def _is_repeated(section: Any) -> bool:
    return section.configspec is not None and _repeated(section.configspec)


def _check_text(path: str, key: str, value: object, where: Where, problems: Problems) -> None:
    if isinstance(value, str) and (path, key) != ("totem", "key") and (found := stray_text_in(value)):
        is_quoted = (path, key) in SECRET and "#" in found[0]
        what = "the text from '#' on is part of the value" if is_quoted else found[0]
        problems.warning(where, f"{_dotted(path, key)}: {what}", found[1])


def _report(
    values: Values, key: str, raw: object, error: object, spec: Any, problems: Problems
) -> None:
    where = values.where_of(key)
    name = _dotted(values.path, key)
    code = _exit_code(values.path)
    right = inner(raw, lambda text: _fits(spec, key, text)) if isinstance(raw, str) else None
    if isinstance(error, BadValueError) and right is not None:
        write = f"write '{key}: {right.text}': {right.why}"
        problems.error(where, f"{name}: {raw!r} {error.what}", write, code)
    elif isinstance(error, BadValueError):
        problems.error(where, f"{name}: {raw!r} {error.what}", error.write, code)
    else:
        problems.error(where, f"{name}: {raw!r} cannot be used ({error})", "", code)


def _fits(spec: Any, key: str, text: str) -> bool:
    try:
        Validator(CHECKS).check(spec[key] if key in spec.scalars else spec[MANY_KEYS], text)
    except ValidateError:
        return False
    return True


def _exit_code(path: str) -> ExitCode:
    return ExitCode.LOG_CONFIG_READ if path.split(".")[0] == "logging" else ExitCode.MAIN_CONFIG_READ


def _dotted(path: str, key: str) -> str:
    return f"{path}.{key}" if path else key


def _default(spec: Any, key: str) -> object:
    try:
        return Validator(CHECKS).get_default_value(spec[key])
    except (KeyError, ValidateError):
        return None


def _how_to_write(spec: Any, key: str) -> str:
    _, options, arguments = _kind(spec[key])
    if "min" in arguments and arguments["min"] == arguments.get("max"):
        return f"write '{key}: {arguments['min']}'"
    return f"write '{key}: ...'" if not options else f"write '{key}: {options[0]}'"


def _kind(check: str) -> tuple[str, tuple[str, ...], dict[str, str]]:
    """Parse a check string with a Validator, and return its type name, positional and keyword arguments."""

    def reader(name: str) -> Any:
        return lambda _value, *args, **kwargs: (name, args, kwargs)

    description: tuple[str, tuple[str, ...], dict[str, str]] = Validator(
        {name: reader(name) for name in CHECKS}
    ).check(check, "")
    return description


def _comment(lines: list[str]) -> str:
    return " ".join(line.strip().lstrip("# ") for line in lines).strip()


def _is_open(spec: Any) -> bool:
    return MANY_KEYS in (spec[MANY] if _repeated(spec) else spec).scalars


def _sections_of(spec: Any, path: str) -> Iterator[tuple[str, str, Any]]:
    for name in spec.sections:
        inner = path if name == MANY else _dotted(path, name)
        if name != MANY:
            yield inner, _comment(spec.comments[name]), spec[name]
        yield from _sections_of(spec[name], inner)


def _keys_of(spec: Any, path: str) -> Iterator[KeyInfo]:
    for key in spec.scalars:
        if key == MANY_KEYS:
            continue
        kind, options, arguments = _kind(spec[key])
        # configobj treats all comments above the first key as the file's own comment.
        first = not path and key == spec.scalars[0]
        comment = spec.initial_comment[-1:] if first else spec.comments[key]
        change = arguments.get("change", "start")
        yield KeyInfo(
            path, key, kind, options, _default(spec, key), "default" not in spec[key],
            arguments.get("unit", ""), change, _comment(comment), arguments.get("knet", change),
            tuple(arguments.get("on", "").split()),
        )  # fmt: skip
    for name in spec.sections:
        if name == MANY:
            yield from _keys_of(spec[name], path)
        else:
            yield from _keys_of(spec[name], _dotted(path, name))
