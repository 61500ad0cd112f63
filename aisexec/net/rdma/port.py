"""Loads the RDMA libraries, finds the port that carries an IP address, and explains what is missing."""

from __future__ import annotations

import ctypes
import errno
import os
from contextlib import ExitStack
from typing import Any, NamedTuple

from aisexec.net.addresses import SockAddr, raw, show, sockaddr
from aisexec.net.rdma import abi


class RdmaError(Exception):
    """RDMA cannot be used. `may_pass` is set if the cause may go away without the operator."""

    def __init__(self, what: str, advice: str = "", *, may_pass: bool = False) -> None:
        super().__init__(f"{what}; {advice}" if advice else what)
        self.what = what
        self.advice = advice
        self.may_pass = may_pass


class Port(NamedTuple):
    """The state of an RDMA port. Any change of it invalidates the queue pair or the address handles."""

    name: str
    """The device and port number as rdma-link(8) writes them, such as mlx5_0/1."""
    is_active: bool
    mtu: int
    is_ethernet: bool
    lid: int = 0
    """The address that InfiniBand's subnet manager has assigned."""

    @property
    def advice_if_down(self) -> str:
        return "check the cable" if self.is_ethernet else "check the cable and the subnet manager"


def failure(call: str, number: int | None = None, advice: str = "") -> RdmaError:
    """Return the error for a library call that has failed with errno `number`, by default the last one."""
    number = ctypes.get_errno() if number is None else number
    return RdmaError(f"{call} failed: {os.strerror(number)} ({number})", advice)


def created(call: str, pointer: int | None, advice: str = "") -> int:
    """Return the object that a library call has created. Raise RdmaError if the call returned NULL."""
    if not pointer:
        raise failure(call, advice=advice)
    return pointer


def libraries() -> tuple[Any, Any]:
    """Return libibverbs and librdmacm. Raise RdmaError if one of them cannot be loaded."""
    try:
        return abi.library(abi.IBVERBS), abi.library(abi.RDMACM)
    except OSError as error:
        raise RdmaError(
            f"an RDMA library cannot be loaded ({error})",
            "install libibverbs1, librdmacm1 and ibverbs-providers (with RPM: libibverbs and librdmacm)",
        ) from None


def require_device() -> None:
    """Raise RdmaError unless the libraries are installed and find a device."""
    verbs, _ = libraries()
    count = ctypes.c_int(0)
    if devices := verbs.ibv_get_device_list(ctypes.byref(count)):
        verbs.ibv_free_device_list(devices)
    if not count.value:
        raise RdmaError(
            "this machine has no RDMA device",
            "load the adapter's kernel modules, and install ibverbs-providers if 'rdma link' lists a device",
            may_pass=True,
        )


class ConnectionManager:
    """An event channel of librdmacm. It and the identifiers from `bind` live until `resources` is closed."""

    def __init__(self, resources: ExitStack) -> None:
        require_device()
        self.verbs, self.cm = libraries()
        self._resources = resources
        self.channel = self.cm.rdma_create_event_channel()
        if not self.channel:
            raise RdmaError(
                f"the RDMA connection manager cannot be opened: {os.strerror(ctypes.get_errno())}",
                "run 'modprobe rdma_ucm', and check that this user may open /dev/infiniband/rdma_cm",
                may_pass=True,
            )
        resources.callback(self.cm.rdma_destroy_event_channel, self.channel)
        self.descriptor: int = abi.EventChannel.from_address(self.channel).fd
        os.set_blocking(self.descriptor, False)

    def create_id(self) -> int:
        """Return a new identifier for unreliable datagrams, which the caller must destroy."""
        made = ctypes.c_void_p()
        if self.cm.rdma_create_id(self.channel, ctypes.byref(made), None, abi.RDMA_PS_UDP):
            raise failure("rdma_create_id")
        return created("rdma_create_id", made.value)

    def bind(self, address: SockAddr) -> int:
        """Return an identifier that is bound to the address, and through it to a port."""
        made = self.create_id()
        self._resources.callback(self.cm.rdma_destroy_id, made)
        number = ctypes.get_errno() if self.cm.rdma_bind_addr(made, raw(address)) else 0
        if number == errno.EADDRINUSE:
            raise RdmaError(
                f"another program uses the RDMA address {show(address)}",
                "stop it ('rdma resource show cm_id' names it), or choose another mcastport",
                may_pass=True,
            )
        if number not in (0, errno.ENODEV, errno.EADDRNOTAVAIL):
            raise failure(f"binding the RDMA address {show(address)}", number)
        # A loopback address can be bound, but selects no device.
        if number or not abi.CmId.from_address(made).verbs:
            raise RdmaError(
                f"address {address[0]} is not on an RDMA port",
                "write the address of an IPoIB or RoCE interface as ring0_addr ('rdma link' lists the ports)",
                may_pass=True,
            )
        return made

    def port_of(self, bound: int) -> Port:
        """Return the present state of the port to which an identifier is bound."""
        identifier = abi.CmId.from_address(bound)
        device = identifier.verbs.contents.device.contents
        name = f"{os.fsdecode(device.name)}/{identifier.port_num}"
        if device.transport_type != abi.IBV_TRANSPORT_IB:
            raise RdmaError(
                f"RDMA port {name} is neither InfiniBand nor RoCE, and has no unreliable datagrams",
                "use transport knet on this network",
            )
        state = abi.PortAttr()
        if number := self.verbs.ibv_query_port(identifier.verbs, identifier.port_num, ctypes.byref(state)):
            raise failure("ibv_query_port", number)
        return Port(
            name,
            is_active=state.state == abi.IBV_PORT_ACTIVE,
            mtu=256 << max(0, state.active_mtu - abi.IBV_MTU_256),
            is_ethernet=state.link_layer == abi.IBV_LINK_LAYER_ETHERNET,
            lid=state.lid,
        )


def find_port(address: str, interface_index: int) -> Port:
    """Return the port that carries a local address. Raise RdmaError if there is none.

    librdmacm keeps the device open afterwards, and the kernel refuses that descriptor to a child process. A
    process that will fork and then use RDMA must therefore not call this.
    """
    with ExitStack() as resources:
        manager = ConnectionManager(resources)
        return manager.port_of(manager.bind(sockaddr(address, 0, interface_index)))
