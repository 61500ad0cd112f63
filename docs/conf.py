"""Sphinx configuration. `make docs` builds the site in build/docs."""

from __future__ import annotations

import re
import subprocess
import sys
from pathlib import Path
from typing import Any

from docutils import nodes
from sphinx.application import Sphinx
from sphinx.parsers import Parser

from aisexec.version import VERSION

project = "aisexec"
release = VERSION

sys.path.append(str(Path(__file__).with_name("extensions")))
extensions = ["myst_parser", "sphinx.ext.autodoc", "diagrams", "docstring_lists", "search_sections"]
source_suffix = {".md": "markdown", ".5": "man", ".8": "man"}

# Headings get the anchors that GitHub gives them, so that the same links work in both places.
myst_heading_anchors = 4
myst_fence_as_directive = ["mermaid"]
# Quotes and dashes in option names and messages must stay as they are typed.
smartquotes = False
highlight_language = "text"
default_role = "code"

BUILT_IN_BASES = "object, tuple, int, str, Enum, BaseException, OSError, Generic, Mapping, MutableMapping"
autodoc_member_order = "bysource"
autodoc_default_options = {"members": True, "undoc-members": True, "inherited-members": BUILT_IN_BASES}
autodoc_preserve_defaults = True
# The theme copies every table of contents for every page. Listing each method would slow the build.
toc_object_entries = False
# Several modules have a class of the same name, so the link in a signature can be ambiguous.
suppress_warnings = ["ref.python"]

html_theme = "furo"
html_title = f"aisexec {VERSION}"
html_static_path = ["static"]
html_css_files = ["manual.css"]
html_show_copyright = False
html_copy_source = False


class ManualPage(Parser):
    """Renders a page of docs/man with mandoc."""

    supported = ("man",)

    def parse(self, inputstring: str, document: nodes.document) -> None:
        path = Path(document["source"])
        command = ["mandoc", "-T", "html", "-O", "fragment"]
        html = subprocess.run(command, input=inputstring, capture_output=True, text=True, check=True).stdout
        # mandoc puts a break before each indented line of an example, which would leave blank lines.
        html = re.sub(r"(?s)<pre>.*?</pre>", lambda block: block[0].replace("\n<br/>\n", "\n"), html)
        title = nodes.title(text=f"{path.stem}({path.suffix[1:]})")
        document += nodes.section("", title, nodes.raw("", html, format="html"), ids=[path.stem])


def add_navigation(app: Sphinx, name: str, source: list[str]) -> None:
    """Derive the sidebar from the lists in contents.md, so that this page stays plain Markdown."""
    if name == "reference/commands":
        source[0] += "\n```{toctree}\n:hidden:\n:glob:\n\n/man/*\n```\n"
    if name != "index":
        return
    trees = ["```{toctree}\n:hidden:\n\ncontents\n```\n\n"]
    contents = Path(app.srcdir, "contents.md").read_text()
    for caption, text in re.findall(r"^## (.*)\n((?:(?!#).*\n)*)", contents, re.M):
        links = re.findall(r"^\* \[(.*?)\]\((\S+)\.md\)", text, re.M)
        entries = "".join(f"{title} <{page}>\n" for title, page in links)
        trees.append(f"```{{toctree}}\n:hidden:\n:caption: {caption}\n\n{entries}```\n\n")
    # A toctree below a section would nest the pages under that section's heading.
    source[0] = source[0].replace("\n## ", f"\n{''.join(trees)}## ", 1)


def link_to_changelog(app: Sphinx, name: str, source: list[str]) -> None:
    """Lead the links to CHANGES.md, which is outside this folder, to the page that includes it."""
    source[0] = source[0].replace("](../../CHANGES.md", "](../reference/changelog.md")


def collapse_sidebar(app: Sphinx, page: str, template: str, context: dict[str, Any], tree: object) -> None:
    """Fold each group of the sidebar, except that of the current page. The theme folds only subpages."""
    before, *groups = re.split(r'<p class="caption"[^>]*>', context["furo_navigation_tree"])
    for group in groups:
        caption, _, entries = group.partition("</p>")
        state = " open" if "current-page" in entries else ""
        before += f"<details{state}><summary>{caption}</summary>{entries}</details>"
    context["furo_navigation_tree"] = before


def mark_examples(app: Sphinx, what: str, name: str, obj: object, options: object, lines: list[str]) -> None:
    """Turn each indented block of a docstring into a literal block, as Markdown would."""
    marked: list[str] = []
    is_in_block = False
    for line in lines:
        if line.startswith("    ") and not is_in_block and marked and not marked[-1]:
            marked += ["::", ""]
            is_in_block = True
        elif line and not line.startswith(" "):
            is_in_block = False
        marked.append(line)
    lines[:] = marked


def setup(app: Sphinx) -> None:
    app.add_source_parser(ManualPage)
    app.connect("source-read", add_navigation)
    app.connect("source-read", link_to_changelog)
    app.connect("html-page-context", collapse_sidebar, priority=900)  # after the theme
    app.connect("autodoc-process-docstring", mark_examples)
