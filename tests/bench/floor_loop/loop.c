/*
 * Sends datagrams to two other processes on loopback as fast as they can take them (see floor.py).
 *
 * Usage: loop DATAGRAM_BYTES ENCRYPTED SECONDS. It prints the datagrams per second that both have received.
 * An encrypted datagram has knet's layout: a salt, AES-256-CBC blocks, and an HMAC-SHA-256 of both.
 */
#define _GNU_SOURCE
#include <arpa/inet.h>
#include <err.h>
#include <intel-ipsec-mb.h>
#include <netinet/udp.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/random.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

enum {
    RECEIVERS = 2,
    CALL_BYTES_MAX = 65507,
    DATAGRAM_MIN = 1024, /* keeps a batch within the 64 segments that every kernel takes */
    BATCH_MAX = 64,
    SALT = 16,
    DIGEST = 32,
    ACKNOWLEDGED = 8, /* batches for each acknowledgement */
    WINDOW = 2,       /* acknowledgements that may be outstanding */
    BUFFER_BYTES = 8 << 20,
    TIMEOUT_SECONDS = 10,
};

static int size, batch, encrypted;
static IMB_MGR *manager;
static _Alignas(16) uint8_t encrypting[240], decrypting[240], inner[DIGEST], outer[DIGEST];
static uint8_t plain[CALL_BYTES_MAX], wire[CALL_BYTES_MAX], digests[BATCH_MAX][DIGEST];

static void check(int ok, const char *what)
{
    if (!ok)
        err(1, "%s", what);
}

static double now(void)
{
    struct timespec time;
    clock_gettime(CLOCK_MONOTONIC, &time);
    return time.tv_sec + time.tv_nsec * 1e-9;
}

static void make_keys(void)
{
    uint8_t key[32], block[64];
    check(getrandom(key, sizeof key, 0) == sizeof key, "getrandom");
    check((manager = alloc_mb_mgr(0)) != NULL, "alloc_mb_mgr");
    init_mb_mgr_auto(manager, NULL);
    IMB_AES_KEYEXP_256(manager, key, encrypting, decrypting);
    for (int pass = 0; pass < 2; pass++) {
        for (size_t at = 0; at < sizeof block; at++)
            block[at] = (at < sizeof key ? key[at] : 0) ^ (pass ? 0x5c : 0x36);
        IMB_SHA256_ONE_BLOCK(manager, block, pass ? outer : inner);
    }
}

/* Encrypts `plain` into `wire`, or decrypts `wire` into `plain`. The library processes the batch in parallel. */
static void cipher(IMB_CIPHER_DIRECTION direction)
{
    static IMB_JOB jobs[BATCH_MAX];
    for (int each = 0; each < batch; each++) {
        IMB_JOB *job = &jobs[each];
        uint8_t *text = plain + each * size + SALT, *blocks = wire + each * size + SALT;
        job->src = direction == IMB_DIR_ENCRYPT ? text : blocks;
        job->dst = direction == IMB_DIR_ENCRYPT ? blocks : text;
        job->iv = blocks - SALT;
        job->iv_len_in_bytes = SALT;
        job->enc_keys = encrypting;
        job->dec_keys = decrypting;
        job->msg_len_to_cipher_in_bytes = size - SALT - DIGEST;
    }
    if ((int)IMB_SUBMIT_CIPHER_BURST(manager, jobs, batch, IMB_CIPHER_CBC, direction, IMB_KEY_256_BYTES) != batch)
        errx(1, "AES: %s", imb_get_strerror(imb_get_errno(manager)));
}

/* Computes the `digests` of `wire`. */
static void authenticate(void)
{
    static IMB_JOB jobs[BATCH_MAX];
    for (int each = 0; each < batch; each++) {
        IMB_JOB *job = &jobs[each];
        job->src = wire + each * size;
        job->msg_len_to_hash_in_bytes = size - DIGEST;
        job->auth_tag_output = digests[each];
        job->auth_tag_output_len_in_bytes = DIGEST;
        job->u.HMAC._hashed_auth_key_xor_ipad = inner;
        job->u.HMAC._hashed_auth_key_xor_opad = outer;
    }
    if ((int)IMB_SUBMIT_HASH_BURST(manager, jobs, batch, IMB_AUTH_HMAC_SHA_256) != batch)
        errx(1, "HMAC: %s", imb_get_strerror(imb_get_errno(manager)));
}

static void seal(void)
{
    uint8_t salts[BATCH_MAX][SALT];
    check(getrandom(salts, batch * SALT, 0) == batch * SALT, "getrandom");
    for (int each = 0; each < batch; each++)
        memcpy(wire + each * size, salts[each], SALT);
    cipher(IMB_DIR_ENCRYPT);
    authenticate();
    for (int each = 0; each < batch; each++)
        memcpy(wire + (each + 1) * size - DIGEST, digests[each], DIGEST);
}

static void unseal(void)
{
    authenticate();
    cipher(IMB_DIR_DECRYPT);
    for (int each = 0; each < batch; each++) {
        int end = (each + 1) * size - DIGEST;
        /* The text is all zeros. */
        if (memcmp(wire + end, digests[each], DIGEST) || plain[each * size + SALT] || plain[end - 1])
            errx(1, "a datagram is corrupt");
    }
}

/* Creates two connected UDP sockets with segmentation offload in both directions. */
static void make_pair(int pair[2])
{
    struct sockaddr_in addresses[2];
    struct timeval timeout = {TIMEOUT_SECONDS, 0};
    int on = 1, bytes = BUFFER_BYTES;
    for (int end = 0; end < 2; end++) {
        socklen_t length = sizeof addresses[end];
        int fd = pair[end] = socket(AF_INET, SOCK_DGRAM, 0);
        addresses[end] = (struct sockaddr_in){.sin_family = AF_INET, .sin_addr = {htonl(INADDR_LOOPBACK)}};
        check(!bind(fd, (struct sockaddr *)&addresses[end], length), "bind");
        check(!getsockname(fd, (struct sockaddr *)&addresses[end], &length), "getsockname");
        check(!setsockopt(fd, SOL_SOCKET, SO_RCVBUFFORCE, &bytes, sizeof bytes), "SO_RCVBUFFORCE");
        check(!setsockopt(fd, SOL_SOCKET, SO_RCVTIMEO, &timeout, sizeof timeout), "SO_RCVTIMEO");
        check(!setsockopt(fd, SOL_UDP, UDP_SEGMENT, &size, sizeof size), "UDP_SEGMENT");
        check(!setsockopt(fd, SOL_UDP, UDP_GRO, &on, sizeof on), "UDP_GRO");
    }
    for (int end = 0; end < 2; end++)
        check(!connect(pair[end], (struct sockaddr *)&addresses[!end], sizeof addresses[0]), "connect");
}

/* Receives batches until an empty datagram arrives. */
static void receive(int fd)
{
    ssize_t got;
    for (long count = 1; (got = recv(fd, wire, sizeof wire, 0)) == batch * size; count++) {
        if (encrypted)
            unseal();
        if (count % ACKNOWLEDGED == 0)
            check(send(fd, "", 1, 0) == 1, "send");
    }
    check(got == 0, "receiving a whole batch");
}

static void await_acknowledgements(const int *fds)
{
    char byte;
    for (int each = 0; each < RECEIVERS; each++)
        check(recv(fds[each], &byte, 1, 0) == 1, "waiting for an acknowledgement");
}

/* Sends for `seconds`, and returns the datagrams per second. */
static double flood(const int *fds, double seconds)
{
    double began = now();
    long batches = 0;
    int outstanding = 0;
    while (now() - began < seconds) {
        for (int count = 0; count < ACKNOWLEDGED; count++, batches++) {
            if (encrypted)
                seal();
            for (int each = 0; each < RECEIVERS; each++)
                check(send(fds[each], wire, batch * size, 0) == batch * size, "send");
        }
        for (outstanding++; outstanding >= WINDOW; outstanding--)
            await_acknowledgements(fds);
    }
    for (; outstanding; outstanding--)
        await_acknowledgements(fds);
    return batches * batch / (now() - began);
}

int main(int argc, char **argv)
{
    int fds[RECEIVERS], pair[2], status;
    if (argc != 4 || (size = atoi(argv[1])) < DATAGRAM_MIN || size > CALL_BYTES_MAX)
        errx(2, "usage: loop DATAGRAM_BYTES ENCRYPTED SECONDS");
    batch = CALL_BYTES_MAX / size;
    if ((encrypted = atoi(argv[2])))
        make_keys();
    for (int each = 0; each < RECEIVERS; each++) {
        make_pair(pair);
        pid_t child = fork();
        check(child >= 0, "fork");
        if (!child) {
            receive(pair[1]);
            return 0;
        }
        fds[each] = pair[0];
    }
    double rate = flood(fds, atof(argv[3]));
    for (int each = 0; each < RECEIVERS; each++)
        check(send(fds[each], "", 0, 0) == 0 && wait(&status) > 0 && !status, "ending a receiver");
    printf("%.0f\n", rate);
    return 0;
}
