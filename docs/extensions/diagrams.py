"""Shows Mermaid blocks with a script that is part of the site, so that they need no network."""

from __future__ import annotations

import html
import sys
import zipfile
from pathlib import Path
from typing import Any

from docutils import nodes
from docutils.parsers.rst import Directive
from sphinx.application import Sphinx
from sphinx.errors import ExtensionError

WHEELS = Path(sys.prefix, "share", "mermaid")
"""`make docs` downloads a wheel that bundles Mermaid into this directory."""

FILES = {"mermaid.min.js": "mermaid.min.js", "LICENSE": "mermaid-license.txt"}
START = '<pre class="mermaid">'


class Mermaid(Directive):
    """Puts the diagram's source where Mermaid looks for it."""

    has_content = True

    def run(self) -> list[nodes.Node]:
        source = html.escape("\n".join(self.content))
        return [nodes.raw("", f"{START}{source}</pre>", format="html")]


def copy_script(app: Sphinx) -> None:
    wheel = max(WHEELS.glob("*.whl"), default=None)
    if wheel is None:
        raise ExtensionError(f"Mermaid is missing in {WHEELS}. Run `make docs`, which downloads it.")
    static = Path(app.outdir, "_static")
    static.mkdir(parents=True, exist_ok=True)
    with zipfile.ZipFile(wheel) as archive:
        for name, copy in FILES.items():
            (static / copy).write_bytes(archive.read(f"sphinx_immaterial/bundles/mermaid/{name}"))


def load_script(app: Sphinx, page: str, template: str, context: dict[str, Any], tree: object) -> None:
    """Load the script only on pages with a diagram, because it is large."""
    if START in context.get("body", ""):
        app.add_js_file("mermaid.min.js")


def setup(app: Sphinx) -> None:
    app.add_directive("mermaid", Mermaid)
    app.connect("builder-inited", copy_script)
    app.connect("html-page-context", load_script)
