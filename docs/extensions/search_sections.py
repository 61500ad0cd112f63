"""Writes the text that static/search.js ranks. Sphinx's own index has no word counts and no word order."""

from __future__ import annotations

import html
import json
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from docutils import nodes
from sphinx import addnodes
from sphinx.application import Sphinx

GLOSSARY = "reference/glossary"
SCRIPT = "search-sections.js"


def own_text(node: nodes.Node) -> Iterator[str]:
    """Yield the text without subsections, and without Python objects, which Sphinx's index covers."""
    for child in node.children:
        if isinstance(child, nodes.raw):
            yield html.unescape(re.sub(r"(?s)<!--.*?-->|<[^>]*>", " ", child.astext()))
        elif isinstance(child, nodes.Text):
            yield child.astext()
        elif not isinstance(child, nodes.section | nodes.title | addnodes.desc):
            yield from own_text(child)


def links(page: str, tree: nodes.document) -> Iterator[tuple[str, str, str, bool]]:
    """Yield the target page, the anchor and the text of each link, and whether the text is a defined term."""
    for link in tree.findall(addnodes.pending_xref):
        if link.get("refdomain") == "doc":
            yield link["reftarget"], link.get("reftargetid") or "", link.astext(), False
    if page == GLOSSARY:
        for entry in tree.findall(nodes.section):
            is_title = entry.parent is tree
            if not is_title and (link := entry.next_node(addnodes.pending_xref)):
                synonyms = entry.findall(nodes.emphasis)
                for term in (entry[0], *synonyms):
                    yield link["reftarget"], link.get("reftargetid") or "", term.astext(), True


def collect(app: Sphinx, tree: nodes.document) -> None:
    """Keep the results in the page's metadata, so that an incremental build still has them."""
    page = app.env.docname
    app.env.metadata[page]["search_links"] = list(links(page, tree))
    app.env.metadata[page]["search_sections"] = [
        (section["ids"][0], section[0].astext(), " ".join(" ".join(own_text(section)).split()))
        for section in tree.findall(nodes.section)
    ]


def write(app: Sphinx, error: Exception | None) -> None:
    if error:
        return
    metadata = {page: app.env.metadata[page] for page in sorted(app.env.found_docs)}
    pages: dict[str, list[dict[str, Any]]] = {
        page: [
            {"anchor": anchor, "heading": heading, "text": text, "links": [], "terms": []}
            for anchor, heading, text in data["search_sections"]
        ]
        for page, data in metadata.items()
    }
    for data in metadata.values():
        for page, slug, text, is_term in data["search_links"]:
            if sections := pages.get(page):
                _, anchor, _ = metadata[page].get("myst_slugs", {}).get(slug, (0, slug, ""))
                section = next((each for each in sections if each["anchor"] == anchor), sections[0])
                section["terms" if is_term else "links"].append(text)
    Path(app.outdir, "_static", SCRIPT).write_text(f"const MANUAL = {json.dumps(pages)};\n")


def load_scripts(app: Sphinx, page: str, template: str, context: object, tree: object) -> None:
    if page == "search":
        app.add_js_file(SCRIPT, defer="defer")
        app.add_js_file("search.js", defer="defer")


def setup(app: Sphinx) -> None:
    app.connect("doctree-read", collect)
    app.connect("html-page-context", load_scripts)
    app.connect("build-finished", write)
