"""A tour of the lock service from Python: python3 testlck.py"""

from libais import lck


def main() -> None:
    with lck.Handle(retry_for=60) as one, lck.Handle(retry_for=60) as other:
        with one.exclusive("testlck", timeout=10) as lock:
            print("locked, with fencing token", lock.number)
            try:
                other.exclusive("testlck", timeout=0)
            except lck.LockedError as error:
                print(error)
            for taken in other.taken():
                print(f"{taken.name.decode()}: process {taken.pid} of node {taken.node}")
            lock.check()  # raises if the lock may be lost, for example in a network partition
        with other.exclusive("testlck", timeout=10) as lock:
            print("the next holder gets a higher token:", lock.number)
        with one.shared("testlck"), other.shared("testlck"):
            print("both handles hold a shared lock")


if __name__ == "__main__":
    main()
