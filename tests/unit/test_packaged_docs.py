"""The links of the manual also work in the Debian package."""

from __future__ import annotations

import os
import re
import shutil
import subprocess
from pathlib import Path

import pytest

from tests.harness.pages import ROOT

pytestmark = pytest.mark.tier("test")

STEPS = ("dh_installdocs", "dh_installchangelogs", "dh_compress")
"""The steps of the build that copy or rename documents, in their order."""

ENVIRONMENT = {"PATH": os.defpath, "DEB_RULES_REQUIRES_ROOT": "no"}
"""dpkg-buildpackage takes this value from debian/control. Without it, debhelper needs root."""

CHANGELOG = """\
aisexec (1) unstable; urgency=low

  * Test.

 -- A <a@a.invalid>  Fri, 01 Jan 2027 00:00:00 +0000
"""


def test_every_link_leads_to_a_packaged_file(tmp_path: Path) -> None:
    if shutil.which("dh_installdocs") is None:
        pytest.skip("needs package: debhelper")
    shutil.copytree(ROOT / "debian", tmp_path / "debian")
    (tmp_path / "debian/changelog").write_text(CHANGELOG)
    for name in (ROOT / "debian/aisexec.docs").read_text().split():
        (shutil.copytree if (ROOT / name).is_dir() else shutil.copy)(ROOT / name, tmp_path / name)
    rules = (ROOT / "debian/rules").read_text()
    for step in STEPS:
        command = ["debian/rules", f"override_{step}"] if f"\noverride_{step}:" in rules else [step]
        subprocess.run(command, cwd=tmp_path, env=ENVIRONMENT, check=True, capture_output=True)

    installed = tmp_path / "debian/aisexec/usr/share/doc/aisexec"
    links = [
        (page, name)
        for page in installed.rglob("*.md")
        for name in re.findall(r"\]\((?![a-z]+:)([^)\s#]+)[^)\s]*\)", _prose(page))
    ]
    assert {"README.md", "index.md", "amf-conf.md"} <= {page.name for page, _ in links}
    assert [(page.name, name) for page, name in links if not (page.parent / name).exists()] == []
    assert not list(installed.rglob("*.py"))


def _prose(page: Path) -> str:
    return re.sub(r"(?s)```.*?```|`[^`\n]*`", "", page.read_text())
