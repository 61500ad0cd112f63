/* aisexec-shim: the subreaper of one program that the guard has started.
 *
 *     aisexec-shim GUARD_PID STATUS_FD
 *
 * The program is already its child, and the kernel gives it every orphan below that child. The shim writes the
 * pid and the exit status of each child to STATUS_FD, and exits when it has no children. A process therefore
 * belongs to a step exactly if it descends from the step's shim, whatever session or cgroup it has moved to.
 *
 * If the guard dies, the shim kills its children. It is written in C because each check starts one.
 */
#define _GNU_SOURCE
#include <dirent.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

static const struct timespec KILL_INTERVAL = {0, 20 * 1000 * 1000};

static pid_t parent_of(pid_t pid)
{
    char text[512];
    int parent = 0;

    snprintf(text, sizeof text, "/proc/%d/stat", (int)pid);
    FILE *file = fopen(text, "r");
    if (file == NULL)
        return 0;
    text[fread(text, 1, sizeof text - 1, file)] = '\0';
    fclose(file);
    const char *fields = strrchr(text, ')'); /* The name before it may contain any character. */
    return fields != NULL && sscanf(fields, ") %*c %d", &parent) == 1 ? parent : 0;
}

/* A child's pid cannot be reused before this process reaps it. Its own children arrive for the next round. */
static void kill_children(void)
{
    FILE *children = fopen("/proc/thread-self/children", "r");
    if (children != NULL) {
        for (int pid; fscanf(children, "%d", &pid) == 1 && pid > 0;)
            kill(pid, SIGKILL);
        fclose(children);
        return;
    }
    /* The kernel lacks CONFIG_PROC_CHILDREN. This search is slow if hundreds of shims make it at once. */
    DIR *processes = opendir("/proc");
    if (processes == NULL)
        return;
    for (const struct dirent *entry; (entry = readdir(processes)) != NULL;) {
        pid_t pid = atoi(entry->d_name);
        if (pid > 0 && parent_of(pid) == getpid())
            kill(pid, SIGKILL);
    }
    closedir(processes);
}

int main(int count, char **arguments)
{
    if (count != 3) {
        fputs("aisexec-shim is started by aisexec-guard only\n", stderr);
        return 2;
    }
    pid_t guard = atoi(arguments[1]);
    int report = atoi(arguments[2]);
    sigset_t all;

    sigfillset(&all);
    sigprocmask(SIG_SETMASK, &all, NULL);
    prctl(PR_SET_NAME, "aisexec-shim");
    prctl(PR_SET_PDEATHSIG, SIGHUP);
    for (;;) {
        siginfo_t child = {0};
        if (waitid(P_ALL, 0, &child, WEXITED | WNOHANG | WNOWAIT | __WALL) < 0)
            return 0;
        if (child.si_pid != 0) {
            /* The report comes first, so that the guard has it once it sees that the process is gone. */
            int exited[] = {child.si_pid, child.si_code == CLD_EXITED ? child.si_status : -child.si_status};
            if (write(report, exited, sizeof exited) < 0)
                report = -1;
            waitpid(child.si_pid, NULL, __WALL);
            continue;
        }
        int is_abandoned = getppid() != guard;
        if (is_abandoned)
            kill_children();
        sigtimedwait(&all, NULL, is_abandoned ? &KILL_INTERVAL : NULL);
    }
}
