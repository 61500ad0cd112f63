"""Run `aisexec-sim` as `python -m aisexec_tools.sim`."""

import sys

from aisexec_tools.sim.main import main

if __name__ == "__main__":
    sys.exit(main())
