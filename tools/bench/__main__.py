"""Run aisexec-bench from a checkout with `python -m aisexec_tools.bench`."""

import sys

from aisexec_tools.bench.command import main

sys.exit(main())
