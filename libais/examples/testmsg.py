"""A tour of the message service from Python: python3 testmsg.py"""

import threading

from libais import errors, msg


def serve(queue: msg.Queue) -> None:
    """Reply to every request. In practice the server would be another program, on any node."""
    for message in queue:
        message.reply(b"the answer to " + message.data)


def main() -> None:
    with msg.Handle(retry_for=60) as messages:
        with messages.open("testmsg", create=True, retention_time=1) as queue:
            messages.send("testmsg", b"apples")
            messages.send("testmsg", b"fire", priority=0)
            print("highest priority first:", queue.get().data.decode())

        print("kept while the queue is closed:", [found.data for found in messages.browse("testmsg")])
        with messages.open("testmsg") as queue:
            print("the next reader receives:", queue.get().data.decode())
            server = threading.Thread(target=serve, args=[queue])
            server.start()
            print(messages.ask("testmsg", b"everything", timeout=10).data.decode())
            messages.unlink("testmsg")
        server.join()

        try:
            messages.send("testmsg", b"too late")
        except errors.NotExistError as error:
            print(error)


if __name__ == "__main__":
    main()
