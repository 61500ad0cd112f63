"""Entry point of the shell wrappers in this directory, which pass the command's name as the first argument.

It finds libais relative to its own path, regardless of site-packages and the current directory.
"""

import gc
import sys

if __name__ == "__main__":
    gc.disable()
    sys.path[0] = __file__.rsplit("/", 4)[0]
    from libais.ocf import main

    sys.exit(main(sys.argv[1], sys.argv[2:]))
