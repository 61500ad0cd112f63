"""The command-line options of aisexec."""

from __future__ import annotations

import getopt
from collections.abc import Sequence

USAGE = """\
usage: aisexec [-h] [-c FILE] [-f] [-t] [--explain] [-p] [-r] [-P NUM]
               [-l PIDFILE] [-v]
       aisexec --dev [DIRECTORY]
"""

HELP = f"""\
{USAGE}
The cluster daemon: provides membership, quorum and ordered messaging to local programs, using the
Totem single-ring protocol. Compatible with corosync 3.1 on the wire and for its clients.

options:
  -h, --help  show this help message and exit
  -c FILE     configuration file
  -f          stay in the foreground
  -t          check the configuration and exit
  --explain   print the effective timeouts, their origin and their meaning, and
              exit
  --dev       run a one-node cluster for development, without root or a configuration
              file; its state is kept in DIRECTORY, or else removed at exit
  -p          do not set real-time scheduling
  -r          set round robin real-time scheduling
  -P NUM      nice value -20..19, max or min; implies -p
  -l PIDFILE  pid file (default: /run/corosync.pid)
  -v, --version
              print the version and exit

Environment:
  AISEXEC_HOSTNAME             find this node in the nodelist by this name
  AISEXEC_SOCKET_DIR           serve clients only through sockets in this directory
  COROSYNC_AMF_CONFIG_FILE     service definitions (default: amf.conf beside the configuration file)
  COROSYNC_MAIN_CONFIG_FILE    configuration file, unless -c is given
  COROSYNC_TOTEM_AUTHKEY_FILE  key file, unless the configuration sets one
  STATE_DIRECTORY              state directory, unless the configuration sets one

Signals:
  SIGTERM, SIGINT, SIGQUIT  leave the ring and exit
  SIGRTMIN                  exit for an immediate restart; AMF services keep running
  SIGHUP                    reopen the log files
  SIGUSR1                   turn profiling on or off (aisexec-bench --profile)
  SIGUSR2                   log all counters and dump the flight recorder (corosync-blackbox)

Exit status: 0 shut down on request; 8 invalid configuration; 15 ring cannot be started; 16 state
directory missing; 18 already running; others as in corosync.
"""


class Options:
    """The options of corosync(8), --version, --explain and --dev."""

    def __init__(self, arguments: Sequence[str]) -> None:
        """Parse the arguments, or raise getopt.GetoptError. argparse would lock a megabyte of memory."""
        found, rest = getopt.getopt(list(arguments), "hftprvc:P:l:", ["help", "version", "explain", "dev"])
        given = dict(found)
        self.dev = "--dev" in given
        self.owner = 0
        """The user who may apply files besides root. No option sets it; `run_dev` does."""
        self.dev_directory = rest.pop(0) if self.dev and rest else None
        if self.dev and (others := sorted(given.keys() - {"--dev", "-f", "-h", "--help"})):
            raise getopt.GetoptError(f"--dev cannot be combined with {' '.join(others)}")
        if self.dev_directory == "":
            raise getopt.GetoptError("the name of the directory for --dev is empty")
        if rest:
            raise getopt.GetoptError(f"unrecognized arguments: {' '.join(rest)}")
        self.help = "-h" in given or "--help" in given
        self.version = "-v" in given or "--version" in given
        self.test = "-t" in given
        self.explain = "--explain" in given
        self.foreground = "-f" in given
        self.no_realtime = "-p" in given
        self.realtime = "-r" in given
        self.config = given.get("-c")
        self.priority = given.get("-P")
        self.pidfile = given.get("-l")
