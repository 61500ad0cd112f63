cpdef bint is_in_finalizer() except -1
cpdef bint is_interrupting() except -1
cpdef int refuse_if_interrupting() except -1
cpdef assign(variable, value)
cdef restore(variable, token)
