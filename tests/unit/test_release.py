"""Checks the version number against CHANGES.md and the released interface."""

from __future__ import annotations

import re
import runpy
import shutil
import subprocess
from itertools import pairwise
from pathlib import Path

import pytest

from aisexec.services.base import messages
from aisexec.version import VERSION
from tests.released.surface import recorded, surface, unannounced

ROOT = Path(__file__).parents[2]
CHANGES = (ROOT / "CHANGES.md").read_text()


def test_the_only_entry_is_this_version() -> None:
    assert re.findall(r"^## (\S+) ", CHANGES, re.MULTILINE) == [VERSION]


def test_the_entry_says_what_the_release_brings_and_then_what_users_must_do():
    entry = CHANGES.split("\n## ")[1]
    assert re.match(r".*\n\n(\w.*\n)(.+\n)*\n### What to do\n", entry)
    headings = re.findall(r"^### (.*)", entry, re.MULTILINE)
    assert headings == sorted(headings, key=["What to do", "New", "Fixed"].index)


def test_older_releases_name_their_commits():
    page = (ROOT / "docs/reference/older-releases.md").read_text()
    commits = dict(re.findall(r"^\| (\S+) \| `(\w+)` \|$", page, re.MULTILINE))
    numbers = [tuple(map(int, release.split("."))) for release in (*commits, VERSION)]
    assert numbers == sorted(numbers)
    assert recorded()[0] in (VERSION, [*commits][-1])
    if not shutil.which("git"):
        pytest.skip("needs package: git")
    for release, commit in commits.items():
        command = ["git", "show", f"{commit}:aisexec/version.py"]
        shown = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False)
        if shown.returncode:
            pytest.skip(f"needs commit {commit}, which this clone lacks: git fetch --unshallow")
        assert f'VERSION: Final = "{release}"' in shown.stdout


def test_debian_reads_the_same_changes(tmp_path: Path) -> None:
    make = runpy.run_path(str(ROOT / "debian" / "make-changelog"))
    text = make["entries"](CHANGES, "Somebody <somebody@example.org>", "+deb12")
    assert text.startswith(f"aisexec ({VERSION}+deb12) unstable; urgency=medium\n\n  * ")
    assert text.count("\n -- Somebody <somebody@example.org>  ") == 1
    assert [*make["points_of"]("* a\n\n### Fixed\n\n* b\n  c\n* d\n")] == ["a", "Fixed: b c", "Fixed: d"]
    assert [*make["points_of"]("### Fixed\n\n#### Network\n\n* a\n")] == ["Fixed (Network): a"]
    file = tmp_path / "changelog"
    file.write_text(text)
    try:
        command = ["dpkg-parsechangelog", "-l", str(file), "--show-field", "Version"]
        parsed = subprocess.run(command, capture_output=True, text=True, timeout=60, check=True)
    except FileNotFoundError:
        pytest.skip("needs package: dpkg-dev")
    assert (parsed.stdout.strip(), parsed.stderr) == (f"{VERSION}+deb12", "")


def test_package_versions_sort_by_release_and_then_by_distribution() -> None:
    suffix_of = runpy.run_path(str(ROOT / "debian" / "make-changelog"))["suffix_of"]
    assert suffix_of({"ID": "ubuntu", "VERSION_ID": "24.04"}) == "+ubuntu24.04"
    suffixes = [
        suffix_of({"ID": "debian", "VERSION_ID": "12", "VERSION_CODENAME": "bookworm"}),
        suffix_of({"ID": "debian", "VERSION_ID": "13", "VERSION_CODENAME": "trixie"}),
        suffix_of({"ID": "debian", "VERSION_CODENAME": "forky"}),
    ]
    assert suffixes == ["+deb12", "+deb13", "+debforky"]
    if shutil.which("dpkg") is None:
        pytest.skip("needs package: dpkg")
    versions = [release + suffix for release in ("1.9.0", "1.9.1", "1.10.0") for suffix in suffixes]
    for older, newer in pairwise(["1.6.0", *versions]):
        subprocess.run(["dpkg", "--compare-versions", older, "lt", newer], check=True)


def test_a_change_that_users_see_raises_the_version() -> None:
    """docs/internals/contributing.md states the rule."""
    released, before = recorded()
    now = surface()
    new, gone = sorted(now - before), sorted(before - now)
    old, this = (tuple(map(int, version.split("."))) for version in (released, VERSION))
    rank = 0 if gone else 1 if new else 2
    advice = "raise VERSION, and begin its entry in CHANGES.md"
    assert rank == 2 or this[: rank + 1] > old[: rank + 1], f"new: {new}, gone: {gone}; {advice}"


def test_each_removal_has_an_upgrade_step() -> None:
    released, before = recorded()
    (steps,) = re.findall(r"^### What to do\n(.*?)^###? ", CHANGES, re.MULTILINE | re.DOTALL)
    missing = unannounced(before - surface(), steps)
    assert not missing, (
        f"Release {released} has {', '.join(missing)}, and this one does not. Restore what was removed by"
        f" accident. For an intended removal, add a step under 'What to do' of {VERSION} in CHANGES.md that"
        f" names it in backticks: {', '.join(sorted(set(missing.values())))}. Leave surface.txt as it is."
    )


@pytest.mark.parametrize(
    ("gone", "steps", "missing"),
    [
        ({"python msg.Queue.get"}, "Replace `Queue.get()`.", set()),
        ({"python msg.Queue.get"}, "You get a `Queue` from `get_many`.", {"get"}),
        ({"python errors.Odd", "python errors.Odd.code"}, "`libais.Odd` is gone.", set()),
        ({"python errors.Odd", "python errors.Odd.code"}, "`code` is gone.", {"Odd"}),
        ({"command aisctl --all", "command aisctl -a"}, "Replace `aisctl --all`.", {"-a"}),
        ({"command aisexec-top", "command aisexec-top -a"}, "Replace `aisexec-top`.", set()),
        ({"corosync.conf totem.token", "c evs_join"}, "Remove `token: 1`.", {"evs_join"}),
    ],
)
def test_step_covers_only_the_removal_that_it_names(gone: set[str], steps: str, missing: set[str]) -> None:
    assert set(unannounced(gone, steps).values()) == missing


def test_no_rule_compares_with_a_level_that_every_member_has():
    """Such a comparison is constant, so the code for the lower levels can be deleted."""
    levels = {name: level for name, level in vars(messages).items() if name.startswith("LEVEL_")}
    assert min(levels.values()) == messages.OLDEST_LEVEL
    constant = [name for name, level in levels.items() if level == messages.OLDEST_LEVEL]
    pattern = re.compile(rf"\b({'|'.join(constant)}|OLDEST_LEVEL)\b|protocol_level [<>=!]+ \d")
    sources = (path for top in ("aisexec", "tools") for path in (ROOT / top).rglob("*.py*"))
    naming = {path for path in sources if path.suffix != ".pyc" and pattern.search(path.read_text())}
    assert {str(path.relative_to(ROOT)) for path in naming} == {
        "aisexec/services/base/messages.py",  # defines the levels
        "aisexec/node/sync.py",  # refuses a lower one
        "tools/sim/cluster/releases.py",  # announces the oldest one
    }
