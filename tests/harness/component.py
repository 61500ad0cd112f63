"""An AMF component that appends its roles to a file: component.py FILE"""

import os
import sys

from libais import amf


def main():
    with amf.Component(healthchecks=("alive",)) as component, open(sys.argv[1], "a") as notes:

        def note(*words):
            print(os.environ["SA_AMF_NODE"], *words, file=notes, flush=True)

        for role in component.roles():
            note("active" if role.active else "standby", role.attributes.get("colour"))
            role.changed.wait()
            note("stops")
        note("ends")


main()
