"""Compares the guard with that of another commit: failover times and memory, on machines with systemd.

    python -m tests.failover.guard [COMMIT [ROUNDS]]

Both clusters run at once, and the rounds alternate between them. It needs root.
"""

from __future__ import annotations

import sys
import tempfile
import time
from collections import defaultdict
from contextlib import ExitStack, closing
from pathlib import Path
from statistics import median

from tests.drop_in.deb import package_for, released_package, this_release
from tests.drop_in.readers import Site
from tests.harness.reader import NUMBERS, SUBNET
from tests.harness.shared.drop_in.shared_disk import NAMES, TIMEOUT, install_and_init, see
from tests.harness.wait import wait_until

KINDS = ("program", "unit", "address")
BEGIN = '#!/bin/sh\ndate +%s.%N >"/run/$1.new"; mv "/run/$1.new" "/run/$1"; exec sleep 1000000\n'
STEPS = {
    "program": "run = /usr/local/bin/begin program",
    "unit": "unit = begin.service",
    "address": f"address = {SUBNET}.100/24\n    run = /usr/local/bin/begin address",
    **{f"more{number}": "run = sleep 1000000\n    check = true\n    every = 1s" for number in range(7)},
}
SERVICES = "".join(
    f"service {name} {{\n    {step}\n    nodes = alpha beta\n}}\n" for name, step in STEPS.items()
)
MEMORY = "for pid in $(pgrep -x 'aisexec-guard|aisexec-shim'); do cat /proc/$pid/smaps_rollup || true; done"


def set_up(site):
    install_and_init(site)
    for machine in site.machines.values():
        machine.path("/usr/local/bin/begin").write_text(BEGIN)
        machine.path("/etc/systemd/system/begin.service").write_text("[Service]\nExecStart=begin unit\n")
        machine.path("/etc/corosync/amf.conf").write_text(SERVICES)
        machine.run(
            "chmod +x /usr/local/bin/begin; systemctl daemon-reload; systemctl start --no-block corosync"
        )
    see(site.machines["gamma"], "aisctl status", "healthy (3 of 3")
    for name in STEPS:
        site.machines["gamma"].call(f"aisctl service move {name} alpha")


def began(machine, kind):
    wait_until(machine.path(f"/run/{kind}").exists, TIMEOUT, f"{kind} runs on {machine}")
    return float(machine.path(f"/run/{kind}").read_text())


def one_round(site):
    """Yield the name and the value of each figure."""
    alpha, beta, gamma = site.machines.values()
    lines = [line.split() for line in alpha.run(MEMORY).splitlines()]
    for name in ("Rss", "Pss"):
        yield f"{name} with ten services, kB", sum(int(line[1]) for line in lines if line[0] == f"{name}:")
    beta.run(f"cd /run; rm -f {' '.join(KINDS)}")
    cut = time.time()
    site.network.unplug(NUMBERS["alpha"])
    for kind in KINDS:
        yield f"{kind}, lost node, s", began(beta, kind) - cut
    site.network.plug_in(NUMBERS["alpha"])
    see(gamma, "aisctl status", "healthy (3 of 3")
    for kind in STEPS:
        alpha.run(f"rm -f /run/{kind}")
        asked = float(gamma.run(f"date +%s.%N; aisctl service move {kind} alpha >/dev/null"))
        if kind in KINDS:
            yield f"{kind}, aisctl service move, s", began(alpha, kind) - asked
    see(gamma, "aisctl status", "healthy (3 of 3")


def main(commit="1278ca87", rounds="5"):
    packages = {commit: released_package(commit), "this checkout": package_for(this_release())}
    figures = defaultdict(lambda: defaultdict(list))
    with ExitStack() as undo:
        directory, sites = Path(undo.enter_context(tempfile.TemporaryDirectory())), {}
        for number, (name, package) in enumerate(packages.items()):
            site = Site(this_release(), directory / str(number), NAMES, package, "nginx")
            set_up(sites.setdefault(name, undo.enter_context(closing(site))))
        for _ in range(int(rounds)):
            for name, site in sites.items():
                for figure, value in one_round(site):
                    figures[figure][name].append(value)
    print(f"| median of {rounds} | {' | '.join(packages)} | ratio |\n|---|--:|--:|--:|")
    for figure, values in figures.items():
        old, new = (median(values[name]) for name in packages)
        print(f"| {figure} | {old:.5g} | {new:.5g} | {new / old:.2f} |")


if __name__ == "__main__":
    main(*sys.argv[1:])
