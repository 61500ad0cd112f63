"""Starts the daemon: sets up the process, builds the executive and runs the driver's loop."""

from __future__ import annotations

import os
import signal
import sys
import time
from collections.abc import Callable
from dataclasses import replace
from typing import cast

import gevent

from aisexec.config.executive import executive_options
from aisexec.config.explain import files_in_use
from aisexec.config.keys import configuration_keys
from aisexec.config.load import Loaded
from aisexec.config.model import Effective, System
from aisexec.config.state_directory import mark_as_used
from aisexec.diagnostics.blackbox import Blackbox
from aisexec.diagnostics.log import Logger
from aisexec.diagnostics.log_outputs import is_journal
from aisexec.diagnostics.refusal import log_refusal
from aisexec.diagnostics.sampling import Sampler
from aisexec.exit_codes import ExitCode
from aisexec.exit_limits import STOP_EXTENSION, STOP_PROGRESS_INTERVAL
from aisexec.host.daemon import DaemonError, Startup, go_to_background
from aisexec.host.disk_wait import logging_disk_wait
from aisexec.host.early_priority import restore_weights
from aisexec.host.early_signals import RESTART_SIGNAL, STOP_SIGNALS, defer_stop_signals
from aisexec.host.journal_writer import JournalWriter
from aisexec.host.lazy_programs import LazyPrograms
from aisexec.host.lock import LockError, NodeLock
from aisexec.host.machine import LocalMachine
from aisexec.host.pidfile import PidFile
from aisexec.host.process_name import set_process_name
from aisexec.host.realtime import Scheduling, apply_scheduling, lock_memory, parse_priority, raise_open_files
from aisexec.host.state import ExpectedVotesFile, RingIdFile, StateError, enter_state_directory
from aisexec.host.stored_files import StoredFiles
from aisexec.host.systemd import ExtendedStopTimeout, Notifier, StopJobWatch
from aisexec.loop.driver import Driver
from aisexec.loop.garbage import Garbage
from aisexec.loop.out_of_memory import OUT_OF_MEMORY, exit_when_out_of_memory
from aisexec.loop.reload import ActiveConfig, Reloader
from aisexec.net.address_conflicts import AddressConflicts
from aisexec.net.base import NetError
from aisexec.net.transports import create_transport
from aisexec.node.context import Buffers
from aisexec.node.executive import Executive
from aisexec.options import Options
from aisexec.services.base.programs import Programs
from aisexec.services.ledger.storage import LEDGER_FILE
from aisexec.totem.types import LOG_CRIT, LOG_ERR, LOG_NOTICE, LOG_WARNING
from aisexec.version import STOCK_VERSION, VERSION
from aisexec_ipc.addresses import socket_directory
from aisexec_ipc.server.sweep import sweep


def start(options: Options, loaded: Loaded, config: Effective, original_nice: int | None = None) -> int:
    """Run the daemon until it is shut down, and return the exit status.

    `original_nice` is the nice value from before `raise_priority`. It applies again unless another is wanted.
    """
    try:
        scheduling = wanted_scheduling(options, config)
    except ValueError as error:
        print(f"aisexec: -P {options.priority}: {error}", file=sys.stderr)
        return ExitCode.FAILURE
    if scheduling.nice is None:
        scheduling = replace(scheduling, nice=original_nice)
    pid_file = PidFile(options.pidfile)
    return run(loaded, config, scheduling, pid_file, options)


def wanted_scheduling(options: Options, config: Effective) -> Scheduling:
    """Return the scheduling settings; the command line overrides the system section. May raise ValueError."""
    system = config.system
    nice = system.priority
    realtime = system.sched_rr
    if options.priority is not None:
        nice = parse_priority(options.priority)
        realtime = False
    if options.no_realtime:
        realtime = False
    if options.realtime:
        realtime = True
    return Scheduling(realtime=realtime, nice=nice, move_to_root_cgroup=system.move_to_root_cgroup)


def run(
    loaded: Loaded, config: Effective, scheduling: Scheduling, pid_file: PidFile, options: Options
) -> int:
    """Fork unless -f is given, run this node's executive, and return the exit status."""
    startup = Startup()
    try:
        if not options.foreground:
            startup = go_to_background()
        return _run(loaded, config, scheduling, pid_file, startup, options.owner)
    except DaemonError as error:
        print(f"aisexec: {error.text}", file=sys.stderr, flush=True)
        log_refusal(config.logging, [error.text], error.exit_code)
        startup.failed(error.exit_code)
        return error.exit_code


def _run(
    loaded: Loaded, config: Effective, scheduling: Scheduling, pid_file: PidFile, startup: Startup, owner: int
) -> int:
    early_stops = defer_stop_signals()
    logger = Logger(config.logging)

    def log_main(priority: int, text: str) -> None:
        logger.log("MAIN", priority, text)

    def log_totem(priority: int, text: str) -> None:
        logger.log("TOTEM", priority, text)

    log_main(
        LOG_NOTICE,
        f"Corosync Cluster Engine {STOCK_VERSION} starting up:"
        f" aisexec {VERSION} as node {config.network.nodeid}",
    )
    if loaded.is_from_openais:
        log_main(LOG_NOTICE, files_in_use(loaded))
    for problem in loaded.warnings:
        log_main(LOG_WARNING, str(problem))
    active = ActiveConfig(loaded, config, os.path.abspath(loaded.path))
    try:
        with Blackbox(config.logging, logger) as blackbox:
            pid_file.write()
            return _serve(
                active, scheduling, startup, logger, log_main, log_totem, blackbox, early_stops, owner
            )
    except (DaemonError, LockError, NetError, StateError) as error:
        log_main(LOG_ERR, error.text)
        log_main(LOG_ERR, f"Corosync Cluster Engine exiting with status {error.exit_code}")
        startup.failed(error.exit_code)
        return error.exit_code
    except MemoryError:
        log_main(LOG_CRIT, OUT_OF_MEMORY)
        startup.failed(ExitCode.FATAL_ERROR)
        return ExitCode.FATAL_ERROR
    finally:
        pid_file.remove()
        logger.close()


Log = Callable[[int, str], None]


def _serve(
    active: ActiveConfig,
    scheduling: Scheduling,
    startup: Startup,
    logger: Logger,
    log_main: Log,
    log_totem: Log,
    blackbox: Blackbox,
    early_stops: set[int],
    owner: int,
) -> int:
    config = active.config
    with logging_disk_wait(config.system.state_dir, log_main):
        # The check of the configuration has refused a missing directory that must not be created.
        is_default = config.system.state_dir == System().state_dir
        state_dir = enter_state_directory(config.system.state_dir, creates=is_default or not config.nodes)
        if is_default:
            mark_as_used(config.system.state_dir, active.path)
        lock = NodeLock(state_dir)
        lock.acquire()
        # A daemon with private sockets runs beside the machine's own, and must not be mistaken for it.
        is_private = socket_directory() is not None
        if not is_private:
            set_process_name(sys.argv)
        blackbox.open(state_dir)
        raise_open_files(log_main)
        sweep(log_main)
        ring_id_file = RingIdFile(state_dir, config.network.nodeid)
        has_new_disk = bool(config.quorum.provider) and ring_id_file.mark_new_disk(LEDGER_FILE)
        ring_seq = ring_id_file.load(has_device=config.quorum.device is not None)
        if problem := ring_id_file.problem:
            log_totem(LOG_WARNING, problem)
        expected_votes_file = ExpectedVotesFile(state_dir)
        tracked_votes = expected_votes_file.load() if config.quorum.expected_votes_tracking else 0
        files = StoredFiles(lambda text: log_main(LOG_WARNING, text))
        files.load(LEDGER_FILE)  # the first file that is read also syncs the directory
    keys = configuration_keys(active.loaded, config)
    options = replace(executive_options(config, tracked_votes), keys=keys)
    options = replace(options, path=active.path, files=active.loaded.texts)
    options = replace(options, path_warning=active.loaded.path_warning)
    network = config.network.knet or config.network
    transport = create_transport(network, log_totem, knet_log=lambda *line: logger.log("KNET", *line))

    def make_executive(buffers: Buffers) -> Executive:
        nodeid, links = network.nodeid, transport.links
        return Executive(config.totem, nodeid, ring_seq, options, buffers, machine, links)

    machine = LocalMachine(files=files)
    machine.state_dir = state_dir
    machine.owner = owner
    machine.other_keys = transport.other_keys
    machine.writers += ring_id_file.file.writer, expected_votes_file.file.writer
    machine.has_new_disk, machine.is_first_start = has_new_disk, ring_id_file.is_first_start

    def token_timeout() -> float:
        return driver.map.number("runtime.config.totem.token", 0) / 1000

    # A caller such as ssh waits until all processes have closed the command's output. The journal does not.
    detaches = startup.is_background and not is_journal(2)
    programs = LazyPrograms(
        state_dir, lambda *line: logger.log("AMF", *line), token_timeout, detaches=detaches
    )
    machine.programs = cast(Programs, programs)
    machine.has_earlier_guard = programs.left_behind
    if active.loaded.amf is not None or machine.has_earlier_guard:
        programs.begin()
    machine.handed_over = programs.handed_over
    journal = JournalWriter(state_dir)
    machine.read_journal = journal.read
    notifier = Notifier()
    stop_timeout = ExtendedStopTimeout()
    garbage = Garbage()
    driver = Driver(
        make_executive,
        transport,
        ring_id_file,
        logger.log,
        on_membership=notifier.synchronised,
        sysv=config.system.ipc_semaphores == "sysv",
        garbage=garbage,
        configuration=Reloader(active, executive_options, transport, logger, programs.begin),
        reopen_logs=logger.reopen,
        store_expected_votes=expected_votes_file.store,
        write_journal=journal.start,
        poll_journal=journal.poll,
        journal_descriptor=journal.descriptor,
    )
    apply_scheduling(scheduling, log_main)
    if not is_private:
        lock_memory(log_main)
    exit_when_out_of_memory(logger)
    logger.start_thread()
    blackbox.watch(driver.map, lambda: _log_counters(driver, logger))
    _watch_signals(driver, logger, blackbox, machine)
    for number in sorted(early_stops, reverse=True):  # the restart signal goes first
        os.kill(os.getpid(), number)
    journal.connect(gevent.get_hub().loop, driver.environment, driver.journal_written)
    try:
        driver.start()
    except OSError as error:
        raise NetError(error.strerror or str(error), ExitCode.SERVICE_ENGINE_INIT) from None
    programs.connect(gevent.get_hub().loop, driver.program_event)
    conflicts = AddressConflicts(options.addresses_of(network.nodeid).values(), log_totem)
    conflicts.start()
    restore_weights()
    startup.succeeded()
    notifier.status(f"node {config.network.nodeid}, looking for other nodes")
    garbage.start()
    driver.stop_requested.wait()
    _await_exit(driver, machine, notifier, stop_timeout, log_main)
    notifier.stopping("left the ring")
    conflicts.close()
    programs.close()
    journal.close()
    for writer in machine.writers:
        writer.close()
    if driver.exit_code:
        blackbox.dump()
    else:
        machine.close_watchdog(log_main)
    blackbox.close()
    stop_timeout.remove()
    lock.release()
    how = f"with status {driver.exit_code}" if driver.exit_code else "normally"
    log_main(LOG_NOTICE, f"Corosync Cluster Engine exiting {how}")
    return driver.exit_code


def _await_exit(
    driver: Driver, machine: LocalMachine, notifier: Notifier, stop_timeout: ExtendedStopTimeout, log: Log
) -> None:
    """Wait for the shutdown. It limits its own waits, so systemd's timeout need only catch a hung daemon."""
    stop_job = StopJobWatch()
    began = time.monotonic()
    # If aisexec.host.qdevice_unit has sent the signal, only this makes systemd apply the stop timeout.
    notifier.stopping("leaving the ring")
    while not driver.finished.is_set():
        if driver.is_leaving:
            notifier.extend_timeout(STOP_EXTENSION)
            stop_timeout.set(time.monotonic() - began + STOP_EXTENSION)
        driver.finished.wait(STOP_PROGRESS_INTERVAL)
        if driver.is_leaving and machine.is_restarting and stop_job.poll():
            # No daemon would return for the services, and the node would be fenced.
            machine.is_restarting = False
            log(LOG_NOTICE, "systemd has replaced the restart by a stop")


def _watch_signals(driver: Driver, logger: Logger, blackbox: Blackbox, machine: LocalMachine) -> None:
    """Handle signals until the process ends. The loop keeps its started watchers alive.

    Stopping a watcher would restore the signal's default action. A late signal could then kill the daemon
    before it has written its files and closed the watchdog.
    """

    def stop(number: signal.Signals) -> None:
        machine.is_restarting |= number == RESTART_SIGNAL
        driver.shut_down(f"Node was shut down by a signal ({number.name})")

    loop = gevent.get_hub().loop
    for number in STOP_SIGNALS:
        # systemd sends SIGTERM right after the restart signal, and a busy machine delivers both at once.
        loop.signal(number, priority=number == RESTART_SIGNAL).start(stop, number)
    loop.signal(signal.SIGHUP).start(logger.reopen)
    loop.signal(signal.SIGUSR2).start(_dump_state, driver, logger, blackbox)
    sampler = Sampler(lambda text: logger.log("MAIN", LOG_NOTICE, text))
    loop.signal(signal.SIGUSR1).start(sampler.toggle)
    signal.signal(signal.SIGPIPE, signal.SIG_IGN)


def _dump_state(driver: Driver, logger: Logger, blackbox: Blackbox) -> None:
    _log_counters(driver, logger)
    blackbox.dump_in_thread()


def _log_counters(driver: Driver, logger: Logger) -> None:
    """Log all non-zero counters, in place of the state dump that corosync writes."""
    lost = (("log.lost." + name, number) for name, number in logger.lost.items())
    for key, number in (*driver.counters(), *lost):
        if number:
            logger.log("MAIN", LOG_NOTICE, f"{key} = {number}")
    logger.log("MAIN", LOG_NOTICE, "End of counters; those that are 0 were omitted.")
