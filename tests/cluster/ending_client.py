"""A program that ends right after its calls. tests/c/ending_client.c describes the arguments."""

import os
import signal
import struct
import sys

from libais import ckpt, cpg, evs, evt, lck, msg

TIMEOUT = 60.0


def payloads(count, size):
    return [struct.pack("<I", number).ljust(size, b"x") for number in range(count)]


def use_cpg(call, name, messages):
    handle = cpg.Handle(retry_for=TIMEOUT)
    handle.join(name)
    buffer = handle.zcb_alloc(len(messages[0])) if call == "zero_copy" else None
    for message in messages:
        if buffer is None:
            handle.mcast_joined(message)
        else:
            buffer.data[:] = message
            handle.zcb_mcast_joined(buffer)
    return handle


def use_evs(call, name, messages):
    handle = evs.Handle(retry_for=TIMEOUT)
    if call == "joined":
        handle.join(name)
    for message in messages:
        if call == "joined":
            handle.mcast_joined(message)
        else:
            handle.mcast_groups([name], message)
    return handle


def use_evt(call, name, messages):
    handle = evt.Handle(retry_for=TIMEOUT)
    channel = keep(handle.open(name, evt.OpenFlag.PUBLISHER))
    for message in messages:
        channel.publish(message, retention_time=TIMEOUT if call == "retain" else 0.0)
    return handle


def use_msg(call, name, messages):
    handle = msg.Handle(retry_for=TIMEOUT)
    queue = keep(handle.open(name)) if call == "get" else None
    for message in messages:
        if queue is None:
            handle.send(name, message)
        else:
            queue.get(TIMEOUT)
    return handle


def use_work(call, name, messages):
    handle = msg.Handle(retry_for=TIMEOUT)
    queue = keep(handle.work_queue(name, durable=False))
    for message in messages:
        queue.put(message)
    return handle


def use_ckpt(call, name, messages):
    handle = ckpt.Handle(retry_for=TIMEOUT)
    checkpoint = keep(handle.open(name))
    change = {
        "create": checkpoint.section_create,
        "overwrite": checkpoint.section_overwrite,
        "write": checkpoint.write,
        "delete": lambda section, _: checkpoint.section_delete(section),
    }[call]
    for number, message in enumerate(messages):
        change(str(number), message)
    return handle


def use_lck(call, name, messages):
    handle = lck.Handle(retry_for=TIMEOUT)
    lock = keep(handle.exclusive(name, TIMEOUT))
    if call == "unlock":
        lock.release()
    return handle


KEPT = []


def keep(opened):
    """Keep an object from being collected, which might close it cleanly."""
    KEPT.append(opened)
    return opened


def main(call, name, count, size, ending):
    service, call = call.split("_", 1)
    handle = keep(globals()[f"use_{service}"](call, name, payloads(int(count), int(size))))
    if ending == "kill":
        os.kill(os.getpid(), signal.SIGKILL)
    if ending == "finalize":
        handle.finalize()


if __name__ == "__main__":
    main(*sys.argv[1:])
