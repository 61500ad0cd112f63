"""Send EVS group messages and print them with the configuration changes: python3 testevs.py"""

from libais import evs

MESSAGES = 5


def main() -> None:
    with evs.Handle(retry_for=60) as handle:
        handle.join("news", "weather")
        for number in range(MESSAGES):
            handle.mcast_joined(f"message {number}".encode(), evs.Guarantee.SAFE)
        delivered = 0
        for event in handle.events():
            match event:
                case evs.ConfigChange(ring_id=ring_id, members=members):
                    print(f"ring {ring_id.nodeid:x}.{ring_id.seq:x}: nodes {members}")
                case evs.Deliver(nodeid=nodeid, message=message):
                    print(f"node {nodeid}: {message.decode()}")
                    delivered += 1
            if delivered == MESSAGES:
                break


if __name__ == "__main__":
    main()
