/* A name service module for glibc, in place of an LDAP client. The files in DIRECTORY control it.
 *
 * While "hangs" exists, each call blocks. While "refuses" exists, each call fails at once. Otherwise the module
 * knows the user "remote", and puts every user into the group whose id is in "group".
 */
#include <errno.h>
#include <nss.h>
#include <pwd.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

static int is_available(void)
{
    while (access(DIRECTORY "/hangs", F_OK) == 0)
        usleep(100 * 1000);
    return access(DIRECTORY "/refuses", F_OK) != 0;
}

enum nss_status _nss_ldap_getpwnam_r(const char *name, struct passwd *entry, char *buffer, size_t size, int *error)
{
    *error = ENOENT;
    if (!is_available())
        return NSS_STATUS_UNAVAIL;
    if (strcmp(name, "remote") != 0)
        return NSS_STATUS_NOTFOUND;
    *entry = (struct passwd){"remote", "x", 54321, 54321, "", "/", "/bin/sh"};
    return NSS_STATUS_SUCCESS;
}

enum nss_status _nss_ldap_initgroups_dyn(
    const char *user, gid_t primary, long *used, long *size, gid_t **groups, long limit, int *error)
{
    FILE *file = is_available() ? fopen(DIRECTORY "/group", "r") : NULL;
    if (file == NULL)
        return NSS_STATUS_UNAVAIL;
    if (*used < *size && fscanf(file, "%u", &(*groups)[*used]) == 1)
        ++*used;
    fclose(file);
    return NSS_STATUS_SUCCESS;
}
