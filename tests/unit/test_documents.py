"""The documents: their links lead somewhere, and files that they name are there."""

import ast
import re
from pathlib import Path
from typing import Final

import pytest

ROOT = Path(__file__).resolve().parents[2]
PAGES: Final = [ROOT / "README.md", *sorted((ROOT / "docs").rglob("*.md"))]
SOURCES: Final = [
    path
    for folder in ("aisexec", "guard", "ipc", "libais", "tools", "tests", "etc", "debian")
    for path in sorted((ROOT / folder).rglob("*"))
    if path.suffix in (".py", ".pyx", ".pxd", ".c", ".h", ".txt", ".example")
]

LINK: Final = re.compile(r"\]\(([^)\s]+)\)")
# `aisexec/totem/ring.py`, and the same with a function or a line behind it.
NAMED: Final = re.compile(r"`((?:aisexec|debian|docs|etc|guard|ipc|libais|tests|tools)/[\w./*-]*)")
DOCUMENT: Final = re.compile(r"\bdocs/[\w./-]+\.(?:md|[58])\b")


def without_code(text: str) -> str:
    return re.sub(r"^```.*?^```", "", text, flags=re.M | re.S)


def anchors(page: Path) -> set[str]:
    """What GitHub makes of the headings."""
    headings = re.findall(r"^#+ (.*)$", without_code(page.read_text()), re.M)
    return {re.sub(r"[^\w\- ]", "", heading.lower()).strip().replace(" ", "-") for heading in headings}


@pytest.mark.parametrize("page", PAGES, ids=lambda page: str(page.relative_to(ROOT)))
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


def test_documents_that_comments_cite_exist() -> None:
    cited = {(path, name) for path in SOURCES for name in DOCUMENT.findall(path.read_text(errors="replace"))}
    assert cited
    assert not [(path, name) for path, name in sorted(cited) if not (ROOT / name).exists()]


def texts() -> str:
    """All strings in our sources, one a line, with `\\0` for what is put into them."""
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


def test_log_lines_that_are_explained_exist() -> None:
    page = (ROOT / "docs/operating/logs.md").read_text()
    tables = re.findall(r"^\| line \|.*\n\|---.*\n((?:\|.*\n)*)", page, re.M)
    lines = [
        line
        for table in tables
        for cell in re.findall(r"^\| (.*?) \| ", table, re.M)
        for line in re.findall("`(.*?)`", cell)
    ]
    assert len(lines) > 50
    corpus = texts()
    patterns = {line: ".*".join(map(re.escape, filter(None, line.split("...")))) for line in lines}
    assert not [line for line, pattern in patterns.items() if not re.search(pattern, corpus)]


def test_limits_that_are_listed_exist() -> None:
    page = (ROOT / "docs/operating/limits.md").read_text()
    names = set(re.findall(r"`(?:[\w.]+\.)?([A-Z][A-Z_\d]{3,})`", page))
    assert len(names) > 100
    sources = [
        path
        for folder in ("aisexec", "guard", "ipc", "libais", "tools")
        for path in (ROOT / folder).rglob("*.py")
    ]
    defined = {
        name for path in sources for name in re.findall(r"^([A-Z][A-Z_\d]+)\b", path.read_text(), re.M)
    }
    assert sorted(names - defined) == []
