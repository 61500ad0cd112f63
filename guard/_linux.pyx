# cython: language_level=3
"""Linux's system calls and constants, taken from the C headers (see _linux.pyi)."""

from cpython.exc cimport PyErr_SetFromErrno

cdef extern from *:
    """
    #include <fcntl.h>
    #include <linux/loop.h>
    #include <linux/types.h>
    #include <linux/watchdog.h>
    #include <sys/ioctl.h>
    #include <sys/mman.h>
    #include <sys/mount.h>
    #include <sys/prctl.h>
    #include <sys/reboot.h>
    #include <sys/socket.h>
    #include <sys/syscall.h>
    #include <unistd.h>

    /* The headers may be older than the running kernel. Since Linux 5.1, a new system call has the same
       number on every architecture, apart from a constant offset on Alpha and MIPS. */
    #if defined(__alpha__)
    #define COMMON_CALL(number) (110 + (number))
    #elif defined(__mips__)
    #define COMMON_CALL(number) (__NR_Linux + (number))
    #else
    #define COMMON_CALL(number) (number)
    #endif
    #ifndef __NR_pidfd_send_signal
    #define __NR_pidfd_send_signal COMMON_CALL(424)
    #endif
    #ifndef __NR_open_tree
    #define __NR_open_tree COMMON_CALL(428)
    #endif
    #ifndef OPEN_TREE_CLONE
    #define OPEN_TREE_CLONE 1
    #endif
    #ifndef __NR_pidfd_open
    #define __NR_pidfd_open COMMON_CALL(434)
    #endif
    #ifndef __NR_close_range
    #define __NR_close_range COMMON_CALL(436)
    #endif
    #ifndef MFD_CLOEXEC
    #define MFD_CLOEXEC 1U
    #endif
    #ifndef MCL_ONFAULT
    #define MCL_ONFAULT (MCL_FUTURE << 1)
    #endif
    #ifndef AT_STATX_DONT_SYNC
    #define AT_STATX_DONT_SYNC 0x4000
    #endif
    """
    long syscall(long number, ...)
    int c_prctl "prctl"(int option, ...)
    int c_mlockall "mlockall"(int flags)
    int c_umount2 "umount2"(const char *path, int flags)
    const long NR_close_range "__NR_close_range"
    const long NR_memfd_create "__NR_memfd_create"
    const long NR_pidfd_open "__NR_pidfd_open"
    const long NR_pidfd_send_signal "__NR_pidfd_send_signal"
    const unsigned long MFD_CLOEXEC
    const long NR_statx "__NR_statx"
    const long NR_open_tree "__NR_open_tree"
    const long NR_setns "__NR_setns"
    const long OPEN_TREE_CLONE
    const long AT_FDCWD
    const long AT_STATX_DONT_SYNC
    const unsigned long c_MNT_DETACH "MNT_DETACH"
    const unsigned long c_MNT_FORCE "MNT_FORCE"
    const unsigned long c_UMOUNT_NOFOLLOW "UMOUNT_NOFOLLOW"
    const unsigned long c_F_OFD_GETLK "F_OFD_GETLK"
    const unsigned long c_F_OFD_SETLK "F_OFD_SETLK"
    const unsigned long c_LOOP_GET_STATUS64 "LOOP_GET_STATUS64"
    const unsigned long c_MCL_CURRENT "MCL_CURRENT"
    const unsigned long c_MCL_FUTURE "MCL_FUTURE"
    const unsigned long c_MCL_ONFAULT "MCL_ONFAULT"
    const unsigned long c_PR_SET_CHILD_SUBREAPER "PR_SET_CHILD_SUBREAPER"
    const unsigned long c_PR_SET_PDEATHSIG "PR_SET_PDEATHSIG"
    const unsigned long c_RB_AUTOBOOT "RB_AUTOBOOT"
    const unsigned long c_RB_POWER_OFF "RB_POWER_OFF"
    const unsigned long c_SIOCGIFMTU "SIOCGIFMTU"
    const unsigned long c_SO_RCVBUFFORCE "SO_RCVBUFFORCE"
    const unsigned long c_SO_SNDBUFFORCE "SO_SNDBUFFORCE"
    const unsigned long c_WDIOC_GETSUPPORT "WDIOC_GETSUPPORT"
    const unsigned long c_WDIOC_GETTIMEOUT "WDIOC_GETTIMEOUT"
    const unsigned long c_WDIOC_KEEPALIVE "WDIOC_KEEPALIVE"
    const unsigned long c_WDIOC_SETOPTIONS "WDIOC_SETOPTIONS"
    const unsigned long c_WDIOC_SETTIMEOUT "WDIOC_SETTIMEOUT"
    const unsigned long c_WDIOF_SETTIMEOUT "WDIOF_SETTIMEOUT"
    const unsigned long c_WDIOS_ENABLECARD "WDIOS_ENABLECARD"

F_OFD_GETLK = c_F_OFD_GETLK
F_OFD_SETLK = c_F_OFD_SETLK
LOOP_GET_STATUS64 = c_LOOP_GET_STATUS64
MCL_CURRENT = c_MCL_CURRENT
MCL_FUTURE = c_MCL_FUTURE
MCL_ONFAULT = c_MCL_ONFAULT
MNT_DETACH = c_MNT_DETACH
MNT_FORCE = c_MNT_FORCE
PR_SET_CHILD_SUBREAPER = c_PR_SET_CHILD_SUBREAPER
PR_SET_PDEATHSIG = c_PR_SET_PDEATHSIG
RB_AUTOBOOT = c_RB_AUTOBOOT
RB_POWER_OFF = c_RB_POWER_OFF
SIOCGIFMTU = c_SIOCGIFMTU
SO_RCVBUFFORCE = c_SO_RCVBUFFORCE
SO_SNDBUFFORCE = c_SO_SNDBUFFORCE
UMOUNT_NOFOLLOW = c_UMOUNT_NOFOLLOW
WDIOC_GETSUPPORT = c_WDIOC_GETSUPPORT
WDIOC_GETTIMEOUT = c_WDIOC_GETTIMEOUT
WDIOC_KEEPALIVE = c_WDIOC_KEEPALIVE
WDIOC_SETOPTIONS = c_WDIOC_SETOPTIONS
WDIOC_SETTIMEOUT = c_WDIOC_SETTIMEOUT
WDIOF_SETTIMEOUT = c_WDIOF_SETTIMEOUT
WDIOS_ENABLECARD = c_WDIOS_ENABLECARD


cdef long checked(long result) except -1:
    if result < 0:
        PyErr_SetFromErrno(OSError)
    return result


def close_range(unsigned int first, unsigned int last):
    checked(syscall(NR_close_range, <unsigned long>first, <unsigned long>last, 0UL))


def memfd_create(bytes name not None):
    return checked(syscall(NR_memfd_create, <const char *>name, <unsigned long>MFD_CLOEXEC))


def pidfd_open(int pid):
    return checked(syscall(NR_pidfd_open, <long>pid, 0UL))


def pidfd_send_signal(int pidfd, int number):
    checked(syscall(NR_pidfd_send_signal, <long>pidfd, <long>number, NULL, 0UL))


def prctl(int option, unsigned long value):
    checked(c_prctl(option, value, 0UL, 0UL, 0UL))


def cached_device(bytes path not None):
    cdef unsigned int status[64]  # struct statx, whose header older C libraries lack
    checked(syscall(NR_statx, AT_FDCWD, <const char *>path, AT_STATX_DONT_SYNC, 0UL, status))
    return status[34], status[35]  # stx_dev_major and stx_dev_minor


def clone_mount(bytes path not None):
    return checked(syscall(NR_open_tree, AT_FDCWD, <const char *>path, OPEN_TREE_CLONE))


def setns(int fd):
    checked(syscall(NR_setns, <long>fd, 0UL))


def mlockall(int flags):
    checked(c_mlockall(flags))


def umount2(bytes path not None, int flags):
    checked(c_umount2(path, flags))
