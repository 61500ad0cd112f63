"""Print the cluster's members, then the changes for SECONDS (default 10): python3 testclm.py [SECONDS]"""

import sys

from libais import clm


def main() -> None:
    seconds = float(sys.argv[1]) if len(sys.argv) > 1 else 10.0
    with clm.Handle(retry_for=60) as handle:
        own = handle.cluster_node_get()
        view = handle.cluster_track(clm.Track.CURRENT | clm.Track.CHANGES)
        print(f"view {view.number}, seen from {own.name}:")
        for node in view.members:
            print(f"  node {node.nodeid}, {node.name} at {node.address}")
        for event in handle.events(timeout=seconds):
            if isinstance(event, clm.View):
                joined, left = ([node.name for node in nodes] for nodes in (event.joined, event.left))
                count = event.member_count
                print(f"view {event.number}: joined {joined}, left {left}, {count} members", flush=True)


if __name__ == "__main__":
    main()
