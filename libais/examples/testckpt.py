"""A tour of the checkpoint service from Python: python3 testckpt.py"""

import time

from libais import ckpt, errors

ATTRIBUTES = ckpt.Attributes(max_sections=4, max_section_size=1024, retention_duration=1.0)


def main() -> None:
    with ckpt.Handle(retry_for=60) as handle, handle.open("testckpt", ATTRIBUTES) as checkpoint:
        checkpoint.section_create("state", b"idle")
        checkpoint.section_overwrite("state", b"running")
        checkpoint.write("state", b"ning and running", offset=3)
        print("state:", checkpoint.read("state").decode())
        print("3 bytes at offset 12:", checkpoint.read("state", size=3, offset=12).decode())

        checkpoint.section_create("lease", b"mine", expiration_time=time.time() + 0.5)
        for section in checkpoint.sections():
            print(f"section {section.section_id.decode()}: {section.size} bytes")
        while True:
            try:
                checkpoint.read("lease")
            except errors.NotExistError:
                break
            time.sleep(0.01)
        print("the lease has expired")

        handle.unlink("testckpt")
        print("unlinked, and readable as long as it is open:", checkpoint.read("state").decode())

    with ckpt.Handle(retry_for=60) as handle, handle.mapping("testckpt") as shared:
        shared["position"] = b"42"
        print("a dictionary that all nodes share:", dict(shared))
        handle.unlink("testckpt")


if __name__ == "__main__":
    main()
