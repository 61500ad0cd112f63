cdef class SentCounts:
    cdef public long long tx_data_packets
    cdef public long long tx_data_bytes


cdef class TimeCounts:
    cdef public unsigned long long least
    cdef public unsigned long long most
    cdef public unsigned long long total
    cdef public unsigned long long packets


cdef class CryptCounts:
    cdef public long long tx_crypt_packets
    cdef public long long tx_crypt_byte_overhead
    cdef public long long rx_crypt_packets
    cdef public TimeCounts tx_crypt
    cdef public TimeCounts rx_crypt
