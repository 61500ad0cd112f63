"""A tour of the event service from Python: python3 testevt.py"""

from libais import errors, evt


def main() -> None:
    with evt.Handle(retry_for=60) as handle, handle.open("testevt") as channel:
        kept = channel.publish(b"sunny", ["weather", "europe/rome"], retention_time=60.0)
        channel.publish(b"rainy", ["weather", "europe/oslo"])  # lost: no subscriber yet

        channel.subscribe("weather", "europe/*")
        channel.publish(b"stormy", ["weather", "europe/oslo"])
        channel.publish(b"hot", ["weather", "africa/cairo"])
        channel.publish(b"tornado", ["weather", "europe/rome"], priority=evt.Priority.HIGHEST)
        for event in handle.events(timeout=0.5):
            if isinstance(event, evt.Event):
                print(f"{event.patterns[1].decode()}: {event.data.decode()}, priority {event.priority}")

        channel.retention_time_clear(kept)
        channel.subscribe()
        print("retained events for a new subscriber:", list(handle.events(timeout=0.1)))
        handle.unlink("testevt")
        try:
            handle.open("testevt", evt.OpenFlag.SUBSCRIBER)
        except errors.NotExistError as error:
            print(error)

    events = evt.subscribe("testevt", timeout=1.0)
    evt.publish("testevt", b"sent with the module-level shortcuts")
    print(next(events).data.decode())


if __name__ == "__main__":
    main()
