"""The links, files, log messages and limits that the manual mentions all exist."""

import ast
import re
from functools import cache
from pathlib import Path
from typing import Final

import pytest

from aisexec.version import VERSION
from aisexec_guard.environment import INHERITED_VARIABLES
from aisexec_ipc.errors import CsError
from docs.generate import commands
from tests.harness.pages import PAGES, ROOT

SOURCES: Final = [
    path
    for folder in ("aisexec", "guard", "ipc", "libais", "tools", "tests", "etc", "debian")
    for path in sorted((ROOT / folder).rglob("*"))
    if path.suffix in (".py", ".pyx", ".pxd", ".c", ".h", ".txt", ".example")
]

OLDER_RELEASES: Final = ROOT / "docs/reference/older-releases.md"
TEST_PAGES: Final = sorted((ROOT / "tests").rglob("*.md"))

LINK: Final = re.compile(r"\]\(([^)\s]+)\)")
# `aisexec/totem/ring.py`, optionally followed by a function name or line number.
NAMED: Final = re.compile(r"`((?:aisexec|debian|docs|etc|guard|ipc|libais|tests|tools)/[\w./*-]*)")
DOCUMENT: Final = re.compile(r"\bdocs/[\w./-]+\.(?:md|[58])\b")


def without_code(text: str) -> str:
    return re.sub(r"^```.*?^```", "", text, flags=re.M | re.S)


@cache
def anchors(page: Path) -> set[str]:
    """Return the anchors that GitHub generates for the page's headings."""
    headings = re.findall(r"^#+ (.*)$", LINK.sub("", without_code(page.read_text())), re.M)
    return {re.sub(r"[^\w\- ]", "", heading.lower()).strip().replace(" ", "-") for heading in headings}


@pytest.mark.parametrize(
    "page", [*PAGES, ROOT / "CHANGES.md", *TEST_PAGES], ids=lambda page: str(page.relative_to(ROOT))
)
def test_links_and_named_files_exist(page: Path) -> None:
    text = without_code(page.read_text())
    wrong = []
    for link in LINK.findall(text):
        if re.match(r"[a-z]+:", link):
            continue
        name, _, anchor = link.partition("#")
        target = (page.parent / name).resolve() if name else page
        if not target.exists() or (anchor and anchor not in anchors(target)):
            wrong.append(link)
    wrong += [name for name in NAMED.findall(text) if not list(ROOT.glob(name.rstrip("./")))]
    wrong += [name for name in DOCUMENT.findall(text) if not (ROOT / name).exists()]
    assert not wrong


def test_contents_link_to_every_page() -> None:
    """The site's sidebar comes from these links."""
    contents = ROOT / "docs" / "contents.md"
    linked = {(contents.parent / link).resolve() for link in LINK.findall(contents.read_text())}
    assert set(PAGES) - linked == {contents, ROOT / "docs" / "index.md", ROOT / "README.md"}


def test_only_the_pages_on_upgrades_name_releases() -> None:
    older = re.findall(r"^\| (\d+\.\d+\.\d+) \|", OLDER_RELEASES.read_text(), re.M)
    releases = "|".join(map(re.escape, {VERSION, *older}))
    # A version of other software follows that software's name.
    release = re.compile(rf"(?<![\w.])(?<!corosync )(?<!OpenAIS )({releases})(?!\.?\d)")
    pages = [*PAGES, *(ROOT / "docs" / "man").iterdir()]
    naming = {page.name for page in pages if release.search(page.read_text())}
    assert naming == {"upgrading.md", OLDER_RELEASES.name}


def test_no_guide_for_programmers_leaves_a_fact_to_the_history() -> None:
    history = re.compile(rf"\]\([^)]*(CHANGES\.md|changelog\.md|{OLDER_RELEASES.name})")
    guides = (page for page in PAGES if page.parent.name == "programming")
    assert [page.name for page in guides if history.search(page.read_text())] == []


@pytest.mark.parametrize("folder", ["operating", "programming", "reference"])
def test_no_guide_speaks_of_a_release_that_changes_its_meaning(folder: str) -> None:
    """Such a sentence becomes false with the next release, and nothing would show that."""
    relative = re.compile(
        r"\b(previous|this)\s+release\b|\ball\s+members\s+(are|have\s+been)\s+upgraded", re.I
    )
    assert [
        page.name for page in PAGES if page.parent.name == folder and relative.search(page.read_text())
    ] == []


def test_guides_lead_to_the_meaning_of_ring_token_and_lease() -> None:
    not_prose = re.compile(r"<!--.*?-->|^(?:#|    )[^\n]*|`[^`]*`|\]\([^)]*\)", re.M | re.S)
    term = re.compile(r"\b(rings?|(?<!fencing )token|leases?)\b", re.I)
    definition = re.compile(r"\]\([^)]*(glossary\.md[^)]*|#the-lease)\)")
    guides = {page: page.read_text() for page in PAGES if page.parent.name in ("operating", "programming")}
    using = [page for page, text in guides.items() if term.search(not_prose.sub("", without_code(text)))]
    assert using
    unlinked = [page.name for page in using if not definition.search(guides[page])]
    assert unlinked == [], "link the first use to its heading in ../reference/glossary.md"


def test_page_of_commands_is_current() -> None:
    text = commands.PAGE.read_text()
    assert commands.updated(text) == text, "run python -m docs.generate.commands"


def test_pages_cited_in_sources_exist() -> None:
    texts = ((path, path.read_text(errors="replace")) for path in SOURCES)
    cited = {(path, name) for path, text in texts if "docs/" in text for name in DOCUMENT.findall(text)}
    assert cited
    assert not [(path, name) for path, name in sorted(cited) if not (ROOT / name).exists()]


def string_literals() -> str:
    """Return all string literals of the daemon, one per line, with `\\0` for each f-string field."""
    found = []
    for folder in ("aisexec", "guard", "ipc"):
        for path in (ROOT / folder).rglob("*.py"):
            for node in ast.walk(ast.parse(path.read_text())):
                if isinstance(node, ast.JoinedStr):
                    parts = [
                        str(part.value) if isinstance(part, ast.Constant) else "\0" for part in node.values
                    ]
                    found.append("".join(parts))
                elif isinstance(node, ast.Constant) and isinstance(node.value, str):
                    found.append(node.value)
    return "\n".join(text.replace("\n", " ") for text in found)


@pytest.mark.tier("ci")
def test_documented_log_messages_exist() -> None:
    names = ("operating/troubleshooting.md", "reference/service-cases.md")
    page = "\n".join((ROOT / "docs" / name).read_text() for name in names)
    tables = re.findall(r"^\| Message \|.*\n\|---.*\n((?:\|.*\n)*)", page, re.M)
    lines = [
        line
        for table in tables
        for cell in re.findall(r"^\| (.*?) \| ", table, re.M)
        for line in re.findall("`(.*?)`", cell)
    ]
    assert lines
    corpus = string_literals()
    patterns = {line: ".*".join(map(re.escape, filter(None, line.split("...")))) for line in lines}
    assert not [line for line, pattern in patterns.items() if not re.search(pattern, corpus)]


@pytest.mark.tier("ci")
def test_page_of_limits_is_current() -> None:
    from docs.generate import limits  # imported late because it loads most of the product

    text = limits.PAGE.read_text()
    assert limits.regenerated(text) == text, "run python -m docs.generate.limits"


def test_page_of_limits_names_no_source_constant() -> None:
    page = (ROOT / "docs/reference/limits.md").read_text()
    names = set(re.findall(r"\b[A-Z][A-Z\d]*(?:_[A-Z\d]+)+\b", page)) - set(CsError.__members__)
    defined = {
        name
        for folder in ("aisexec", "guard", "ipc", "libais", "tools")
        for path in (ROOT / folder).rglob("*.py")
        for name in re.findall(r"^([A-Z][A-Z_\d]+)\b", path.read_text(), re.M)
    }
    assert "CLIENTS_MAX" in defined
    assert names & defined == set()


def test_variables_that_a_step_only_inherits_are_not_promised() -> None:
    sentences = " ".join((ROOT / "docs/reference/amf-conf.md").read_text().split()).split(". ")
    (inherited,) = (one for one in sentences if "`AISEXEC_SOCKET_DIR` if the daemon has" in one)
    assert tuple(re.findall(r"`(\w+)`", inherited)) == INHERITED_VARIABLES
