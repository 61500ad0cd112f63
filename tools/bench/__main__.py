"""Run aisexec-bench from a checkout with `python -m tools.bench`."""

import sys

from .command import main

sys.exit(main())
