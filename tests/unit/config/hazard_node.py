"""A node on which the tests of hazards check definitions."""

import re
from dataclasses import replace

from aisexec.config.drbd import lost_commits_risk
from aisexec.config.effective import effective
from aisexec.config.executive import executive_options
from aisexec.config.file_systems import FileSystem
from aisexec.config.fstab import Fstab
from aisexec.config.inspection import with_units
from aisexec.config.unit_inspection import UnitInspection
from tests.harness.pages import ROOT, blocks
from tests.unit.config.support import addresses_list, configure, machine, quorum

UNITS = {
    "postgresql@.service": "RequiresMountsFor=/etc/postgresql/%I /var/lib/postgresql/%I",
    "shop.target": "Wants=postgresql@15-main.service",
    "native.service": "Requires=srv-native.mount",
    "srv-native.mount": "[Mount]\nWhat=/dev/vg/native\nWhere=/srv/native\nType=xfs",
    "web.service": "WorkingDirectory=/var/www",
    "engine.service": "RequiresMountsFor=/var/lib/postgresql",
    "web.socket": "[Socket]\nListenStream=80",
    "nightly@.timer": "[Timer]\nUnit=postgresql@%i.service",
    "postgresql.socket": "[Socket]\nAccept=yes",
    "client.service": "Requires=engine.service",
}
DATA = "/dev/vg/data /var/lib/postgresql ext4"
DATABASE = "address = 192.0.2.10/24\nunit = postgresql@15-main"
RESOURCE = "resource r0 { device /dev/drbd0; disk /dev/sda1; OPTIONS }"
MAJORITY = "options { quorum majority; }"


class Node:
    """Node 1 of two, with the UNITS, an fstab and DRBD's configuration."""

    def __init__(self, directory):
        self.directory = directory
        self.fstab = f"{DATA} noauto 0 0"
        self.drbd = RESOURCE.replace("OPTIONS", "")
        self.rest = addresses_list(2) + quorum("")
        self.found = FileSystem()
        self.units = directory / "system"
        (self.units / "multi-user.target.wants").mkdir(parents=True)
        for name, text in UNITS.items():
            (self.units / name).write_text(f"[Unit]\n{text}\n")
        self.enable("engine.service")

    def enable(self, unit):
        (self.units / "multi-user.target.wants" / unit).symlink_to(f"../{unit}")

    def machine(self):
        (self.directory / "fstab").write_text(f"/dev/vg/root / ext4 defaults\n{self.fstab}\n")
        (self.directory / "drbd.conf").write_text(self.drbd)
        searched = replace(
            machine(),
            is_searched=True,
            fstab=Fstab(str(self.directory / "fstab")),
            probe_file_system=lambda device: self.found,
            drbd_risk=lambda path, subject: lost_commits_risk(str(self.directory / "drbd.conf"), subject),
        )
        return with_units(searched, UnitInspection([str(self.units)]))

    def read(self, text):
        (self.directory / "amf.conf").write_text(text)
        loaded = configure(self.directory, rest=self.rest)
        loaded.texts = {"amf.conf": text}
        config = effective(loaded, self.machine())
        assert config is not None, "an installed file must load"
        return loaded, config

    def hazards(self, lines):
        return [one for one in self.read(services(lines))[0].warnings if one.hazard]

    def options(self, lines):
        return executive_options(self.read(services(lines))[1])


def services(lines):
    """Return the service `s`. A line "--" ends it, and begins the service `other`."""
    return "service s {\n" + lines.replace("\n--\n", "\n}\nservice other {\n") + "\n}\n"


def advised_line(problem):
    return re.search("`(.*?)`", problem.write)[1]


def resource_of_manual():
    examples = (block.text for block in blocks([ROOT / "docs/operating/drbd.md"]))
    return next(text for text in examples if "resource r0 {" in text)
