cpdef long notice_fork() except -1
