"""Reads and checks the configuration before a start, and implements -t and --explain."""

from __future__ import annotations

import sys
from collections.abc import Mapping, Sequence
from dataclasses import replace
from functools import cache

from aisexec.config.explain import check_report, explain, failure_report
from aisexec.config.failover_report import failover_report
from aisexec.config.load import Loaded, load
from aisexec.config.machine import (
    Machine,
    describe_agent,
    describe_resource,
    harmless_mount_units,
    services_without_processes,
    this_machine,
    validate_resource,
)
from aisexec.config.model import Effective
from aisexec.config.objections import searching_files, strictly_effective
from aisexec.config.types.mount_units import mount_units
from aisexec.config.types.stop_time import systemd_units
from aisexec.exit_codes import ExitCode
from aisexec.net.interfaces import interface_addresses
from aisexec.options import Options


def configuration_to_start(options: Options) -> tuple[Loaded, Effective] | ExitCode:
    """Return the configuration to start with, or an exit status if the daemon must not or cannot start."""
    starts = not options.test and not options.explain
    loaded, machine, config = read_configuration(
        options.config, thoroughly=options.test, will_fork=starts, like_corosync=options.test
    )
    if starts and loaded.may_pass:
        loaded, machine, config = _wait_for_network(options.config, loaded, machine)
    if options.test or config is None:
        print(check_report(loaded), end="", file=sys.stdout if config is not None else sys.stderr)
        if starts:
            _log_refusal(loaded, machine)
        elif config is not None:
            print(failure_report(loaded, config), end="")
            if config.amf.groups:
                print("To simulate failures with this configuration, run aisctl rehearse")
        return ExitCode.OK if config is not None else loaded.exit_code
    if options.explain:
        units = services_without_processes(systemd_units(config.amf.units))
        harmless = harmless_mount_units(mount_units(config.amf.units))
        takeover = failover_report(loaded.values, config, describe_resource, units, harmless)
        print(explain(config, takeover), end="")
        return ExitCode.OK
    return loaded, config


def read_configuration(
    path: str | None,
    *,
    thoroughly: bool = False,
    will_fork: bool = False,
    replaced: Mapping[str, str | None] | None = None,
    strict: Sequence[str] = (),
    like_corosync: bool = False,
) -> tuple[Loaded, Machine, Effective | None]:
    """Read the configuration and evaluate it for this machine. `thoroughly` adds the slow checks.

    `replaced` is as in `load`; `strict` and `like_corosync` as in `strictly_effective`. `will_fork` leaves
    the RDMA port to the transport, because a device that is opened before a fork cannot be used after it.
    """
    loaded, machine = load(path, replaced=replaced), this_machine(interface_addresses())
    if will_fork:
        machine = replace(machine, require_rdma_device=lambda: None, rdma_port=lambda address, index: None)
    if thoroughly:
        machine = replace(machine, describe_agent=describe_agent, describe_resource=cache(describe_resource))
        machine = searching_files(replace(machine, validate_resource=validate_resource))
    return loaded, machine, strictly_effective(loaded, machine, strict, like_corosync=like_corosync)


def _wait_for_network(
    path: str | None, loaded: Loaded, machine: Machine
) -> tuple[Loaded, Machine, Effective | None]:
    from aisexec.host.boot import Boot
    from aisexec.host.early_priority import restore_weights

    restore_weights()  # only the services in the daemon's cgroup would use them during the wait
    boot, config = Boot(), None
    while loaded.may_pass and boot.wait(map(str, loaded.errors)):
        loaded, machine, config = read_configuration(path, will_fork=True)
    return loaded, machine, config


def _log_refusal(loaded: Loaded, machine: Machine) -> None:
    from aisexec.config.logging_section import logging_as_written
    from aisexec.diagnostics.refusal import log_refusal

    reasons = [str(error) for error in loaded.errors]
    log_refusal(logging_as_written(loaded.root, machine), reasons, loaded.exit_code)
