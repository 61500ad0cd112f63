"""A simulated management board. It runs with Debian's Python, which has pyghmi.

    controller.py ADDRESS FILE

The machine is off while FILE exists. The board creates it on the command to power off. A query creates a file
beside it, with the suffix `.tested`.
"""

import sys
from pathlib import Path

from pyghmi.ipmi.bmc import Bmc


class Controller(Bmc):
    def __init__(self, address, off):
        super().__init__({"admin": "password"}, address=address)
        self._off = off

    def get_power_state(self):
        self._off.with_suffix(".tested").touch()
        return "off" if self._off.exists() else "on"

    def power_off(self):
        self._off.touch()


if __name__ == "__main__":
    controller = Controller(f"::ffff:{sys.argv[1]}", Path(sys.argv[2]))
    print("listening", flush=True)
    controller.listen()
