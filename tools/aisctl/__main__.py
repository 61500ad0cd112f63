"""Run aisctl with `python -m`."""

import sys

from aisexec_tools.aisctl.start import main

sys.exit(main())
