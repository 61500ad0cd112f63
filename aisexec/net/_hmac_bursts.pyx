# cython: language_level=3, boundscheck=False, wraparound=False, cdivision=True
"""Computes many HMACs in parallel (see _hmac_bursts.pyi).

The layouts are those of intel-ipsec-mb.h 1.3 to 2.0, which differ only in the size of IMB_JOB.
"""

from functools import cache

from cpython.bytes cimport PyBytes_AS_STRING, PyBytes_FromStringAndSize, PyBytes_GET_SIZE
from libc.stdint cimport uint32_t, uint64_t
from libc.string cimport memcmp, memset

from aisexec.net._libcrypto cimport DIGEST_SIZE_MAX, TEXTS_MAX, Hmac, Text, hmac_digests, hmac_states

cdef extern from "<dlfcn.h>" nogil:
    void *dlopen(const char *name, int flags)
    void *dlsym(void *library, const char *name)
    int RTLD_NOW
    int RTLD_LOCAL

cdef extern from "<string.h>" nogil:
    void explicit_bzero(void *data, size_t size)

cdef extern from "<time.h>" nogil:
    ctypedef int clockid_t
    cdef struct timespec:
        long tv_sec
        long tv_nsec
    clockid_t CLOCK_MONOTONIC
    int clock_gettime(clockid_t clock, timespec *time)

NAMES = ("libIPSec_MB.so.2", "libIPSec_MB.so.1")
JOB_SIZES = {(1, 3): 200, (1, 4): 240, (1, 5): 240, (2, 0): 216}

cdef enum:
    JOB_SIZE_MAX = 240
    SUBMIT_HASH_BURST = 1000
    SRC = 24
    LENGTH = 64
    TAG = 88
    TAG_LENGTH = 96
    INNER = 104
    OUTER = 112

OFFSETS = {
    "IMB_MGR.submit_hash_burst": SUBMIT_HASH_BURST,
    "IMB_JOB.src": SRC,
    "IMB_JOB.msg_len_to_hash_in_bytes": LENGTH,
    "IMB_JOB.auth_tag_output": TAG,
    "IMB_JOB.auth_tag_output_len_in_bytes": TAG_LENGTH,
    "IMB_JOB.u.HMAC._hashed_auth_key_xor_ipad": INNER,
    "IMB_JOB.u.HMAC._hashed_auth_key_xor_opad": OUTER,
}

# The /proc/cpuinfo flags that each implementation needs. The library crashes if one is missing.
BASE = {"sse4_2", "cmov", "aes", "pclmulqdq"}
NEEDED = {"init_mb_mgr_sse": BASE | {"sha_ni"}, "init_mb_mgr_avx2": BASE | {"avx", "avx2", "bmi2"}}
# AVX-512 hashes faster still, but makes CPUs lower their clock, which slows everything else.
IMPLEMENTATIONS = {
    "sha1": ("init_mb_mgr_sse", "init_mb_mgr_avx2"),
    "sha256": ("init_mb_mgr_sse", "init_mb_mgr_avx2"),
    "sha384": ("init_mb_mgr_avx2",),
    "sha512": ("init_mb_mgr_avx2",),
}

# IMB_AUTH_HMAC_...
NUMBERS = {"sha1": 1, "sha256": 3, "sha384": 4, "sha512": 5}

cdef enum:
    BURST_MIN = 2
    # The cost is measured with TRIED texts of TRIED_SIZE bytes, as the best of TRIALS runs.
    TRIED = 16
    TRIED_SIZE = 1400
    TRIALS = 4

ctypedef uint32_t (*Version)() noexcept nogil
ctypedef void *(*Allocate)(uint64_t flags) noexcept nogil
ctypedef void (*Initialize)(void *manager) noexcept nogil
ctypedef int (*GetErrno)(void *manager) noexcept nogil
ctypedef uint32_t (*SubmitHashBurst)(void *manager, void *jobs, uint32_t count, int number) noexcept nogil

cdef void *_library = NULL
cdef size_t _job_size = 0
# The address of one manager per implementation, shared by the process and protected by the GIL.
cdef dict _managers = {}

LIBRARY = LOAD_ERROR = ""

# The measured cost of each algorithm.
cdef dict _tried = {}


class MultiBufferError(Exception):
    pass


def library():
    global LIBRARY, LOAD_ERROR
    if not LIBRARY and not LOAD_ERROR:
        try:
            LIBRARY = load()
        except MultiBufferError as error:
            LOAD_ERROR = str(error)
    if LOAD_ERROR:
        raise MultiBufferError(LOAD_ERROR)
    return LIBRARY


def load():
    global _library, _job_size
    cdef void *found = NULL
    cdef uint32_t version
    for name in NAMES:
        found = dlopen(name.encode(), RTLD_NOW | RTLD_LOCAL)
        if found is not NULL:
            break
    else:
        raise MultiBufferError(f"cannot load {' or '.join(NAMES)}")
    cdef Version get_version = <Version>dlsym(found, b"imb_get_version")
    if get_version is NULL:
        raise MultiBufferError(f"{name} lacks required functions")
    version = get_version()
    numbers = version >> 16, version >> 8 & 0xFF
    if numbers not in JOB_SIZES:
        raise MultiBufferError(f"{name} has the unsupported version {numbers[0]}.{numbers[1]}")
    _library = found
    _job_size = JOB_SIZES[numbers]
    return f"{name} {numbers[0]}.{numbers[1]}"


@cache
def processor():
    """Return the CPU's feature flags from /proc/cpuinfo."""
    try:
        with open("/proc/cpuinfo") as lines:
            return next((set(line.split()) for line in lines if line.startswith("flags")), set())
    except OSError:
        return set()


cdef void *manager_of(str algorithm) except NULL:
    """Return the manager of the fastest implementation that this CPU supports: SHA instructions or AVX2."""
    able = processor()
    for way in IMPLEMENTATIONS[algorithm]:
        if NEEDED[way] <= able:
            if way not in _managers:
                _managers[way] = <size_t>make_manager(way)
            return <void *><size_t>_managers[way]
    raise MultiBufferError(f"{LIBRARY} needs a CPU with AVX2 or SHA instructions")


cdef void *make_manager(str way) except NULL:
    cdef Allocate allocate = <Allocate>dlsym(_library, b"alloc_mb_mgr")
    cdef Initialize initialize = <Initialize>dlsym(_library, way.encode())
    cdef GetErrno get_errno = <GetErrno>dlsym(_library, b"imb_get_errno")
    if allocate is NULL or initialize is NULL or get_errno is NULL:
        raise MultiBufferError(f"{LIBRARY} lacks required functions")
    cdef void *manager = allocate(0)
    if manager is NULL:
        raise MemoryError
    initialize(manager)
    if get_errno(manager):
        raise MultiBufferError(f"{LIBRARY}: {way} failed")
    return manager


cdef class HmacBursts:
    def __cinit__(self, str algorithm not None, bytes key not None, Hmac single not None):
        self.single = single
        self.algorithm = algorithm
        self.cost = 0
        if algorithm in NUMBERS and hmac_states(algorithm, key, self.inner, self.outer):
            self.number = NUMBERS[algorithm]
            self.cost = -1

    def __dealloc__(self):
        explicit_bzero(self.inner, sizeof(self.inner))
        explicit_bzero(self.outer, sizeof(self.outer))

    def measure_cost(self):
        if self.cost >= 0:
            return
        try:
            self.prepare()
        except MultiBufferError:
            _tried[self.algorithm] = 0
        if self.algorithm not in _tried:
            _tried[self.algorithm] = cost_of(self)
        self.cost = _tried[self.algorithm]

    cdef int prepare(self) except -1:
        library()
        self.manager = manager_of(self.algorithm)
        return 0

    def digest_all(self, list texts not None):
        cdef Text all_texts[TEXTS_MAX]
        cdef unsigned char digests[TEXTS_MAX * DIGEST_SIZE_MAX]
        cdef Py_ssize_t size = self.single.size
        cdef Py_ssize_t count = 0
        cdef bytes text
        self.prepare()
        if len(texts) > TEXTS_MAX:
            raise ValueError(f"{len(texts)} texts, limit {TEXTS_MAX}")
        for text in texts:
            all_texts[count] = Text(<unsigned char *>PyBytes_AS_STRING(text), PyBytes_GET_SIZE(text))
            count += 1
        if not self.submit(all_texts, count, digests):
            return None
        return [PyBytes_FromStringAndSize(<char *>&digests[at * size], size) for at in range(count)]

    cdef bint digests(self, const Text *texts, Py_ssize_t count, unsigned char *digests) except -1:
        if count < BURST_MIN:
            return False
        if self.cost < 0:
            self.measure_cost()
        return self.cost > 0 and self.is_worth_while(texts, count) and self.submit(texts, count, digests)

    cdef bint is_worth_while(self, const Text *texts, Py_ssize_t count) noexcept:
        """Return whether a burst is faster than single hashes. In a burst, all texts wait for the longest."""
        cdef Py_ssize_t together = 0
        cdef Py_ssize_t longest = 0
        cdef Py_ssize_t text
        for text in range(count):
            together += texts[text].size
            longest = max(longest, texts[text].size)
        return together > self.cost * longest

    cdef bint submit(self, const Text *texts, Py_ssize_t count, unsigned char *digests) noexcept:
        cdef char jobs[TEXTS_MAX * JOB_SIZE_MAX]
        cdef char *job = jobs
        cdef Py_ssize_t text
        memset(jobs, 0, count * _job_size)
        for text in range(count):
            (<const void **>(job + SRC))[0] = texts[text].data
            (<uint64_t *>(job + LENGTH))[0] = texts[text].size
            (<void **>(job + TAG))[0] = digests + text * self.single.size
            (<uint64_t *>(job + TAG_LENGTH))[0] = self.single.size
            (<void **>(job + INNER))[0] = self.inner
            (<void **>(job + OUTER))[0] = self.outer
            job += _job_size
        cdef SubmitHashBurst submit = (<SubmitHashBurst *>(<char *>self.manager + SUBMIT_HASH_BURST))[0]
        return submit(self.manager, jobs, <uint32_t>count, self.number) == <uint32_t>count


cdef double cost_of(HmacBursts bursts) except -1:
    """Measure and return the cost of a burst. Return 0 if it is slower or its digests differ from OpenSSL's.
    """
    cdef unsigned char data[TRIED_SIZE + TRIED]
    cdef unsigned char one_by_one[TRIED * DIGEST_SIZE_MAX]
    cdef unsigned char digests[TRIED * DIGEST_SIZE_MAX]
    cdef Text texts[TRIED]
    cdef Py_ssize_t at
    cdef double each, many
    for at in range(TRIED_SIZE + TRIED):
        data[at] = <unsigned char>(at * at)
    for at in range(TRIED):
        texts[at].data = &data[at]
        texts[at].size = TRIED_SIZE
    each = duration(bursts, False, texts, TRIED, one_by_one) / TRIED
    many = duration(bursts, True, texts, TRIED, digests)
    if not 0 < many < each * TRIED or memcmp(digests, one_by_one, TRIED * bursts.single.size):
        return 0
    return duration(bursts, True, texts, BURST_MIN, digests) / each


cdef double duration(HmacBursts bursts, bint together, const Text *texts, Py_ssize_t count,
                     unsigned char *digests) noexcept:
    """Return the shortest time in seconds to hash the texts, or -1 if hashing fails."""
    cdef double shortest = 1
    cdef double begin
    cdef bint done
    for _ in range(TRIALS):
        begin = seconds()
        if together:
            done = bursts.submit(texts, count, digests)
        else:
            done = hmac_digests(bursts.single, texts, count, digests)
        if not done:
            return -1
        shortest = min(shortest, seconds() - begin)
    return shortest


cdef double seconds() noexcept:
    cdef timespec now
    clock_gettime(CLOCK_MONOTONIC, &now)
    return now.tv_sec + now.tv_nsec * 1e-9
