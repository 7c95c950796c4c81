/* Preloaded into a node: a disk that fails, ports that cannot be reached, and a date that has moved.
 *
 * CHAOS_CONTROL names a file that the test changes while the process runs (see shim.py).
 * Disk faults concern only the files below CHAOS_FOLDER. Needs 64-bit Linux with glibc.
 */
#define _GNU_SOURCE
#include <ctype.h>
#include <dirent.h>
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <netinet/in.h>
#include <stdarg.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <sys/syscall.h>
#include <sys/time.h>
#include <sys/uio.h>
#include <time.h>
#include <unistd.h>

enum { PORTS_MAX = 16, NAME_BYTES = 96 };

static struct control {
    int64_t ahead_seconds, disk, ports[PORTS_MAX]; /* the first 0 ends the ports */
    int64_t error, scope, countdown, is_traced, is_journaled; /* see shim_disk.c */
    int64_t holds_syncs, held_count, passed_count;
    char call[NAME_BYTES], file[NAME_BYTES], held_prefix[NAME_BYTES];
} no_faults;
static volatile struct control *control = &no_faults;
static const char *folder;
static int trace = -1, journal = -1;

#define REAL(name) ({ static __typeof__(name) *real; real ? real : (real = dlsym(RTLD_NEXT, #name)); })
#define ALIAS(name, other) extern __typeof__(name) shim_##other __asm__(#other) __attribute__((alias(#name), copy(name)))

__attribute__((constructor)) static void attach(void) {
    const char *path = getenv("CHAOS_CONTROL");
    if (!path) return;
    folder = getenv("CHAOS_FOLDER");
    int fd = syscall(SYS_openat, AT_FDCWD, path, O_RDWR);
    void *mapped = mmap(NULL, sizeof *control, PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);
    if (mapped == MAP_FAILED) abort();
    control = mapped;
    close(fd);
    if ((path = getenv("CHAOS_TRACE"))) trace = syscall(SYS_openat, AT_FDCWD, path, O_WRONLY | O_APPEND | O_CREAT, 0600);
    if ((path = getenv("CHAOS_JOURNAL"))) journal = syscall(SYS_openat, AT_FDCWD, path, O_WRONLY | O_APPEND | O_CREAT, 0600);
}

/* The date. Monotonic clocks are left alone. */

int clock_gettime(clockid_t clock, struct timespec *now) {
    int result = REAL(clock_gettime)(clock, now);
    if (!result && (clock == CLOCK_REALTIME || clock == CLOCK_REALTIME_COARSE)) now->tv_sec += control->ahead_seconds;
    return result;
}

int gettimeofday(struct timeval *now, void *zone) {
    int result = REAL(gettimeofday)(now, zone);
    if (!result) now->tv_sec += control->ahead_seconds;
    return result;
}

time_t time(time_t *out) {
    time_t now = REAL(time)(NULL) + control->ahead_seconds;
    return out ? *out = now : now;
}

#include "shim_disk.c"

/* The network. Datagrams to a blocked port vanish; connections to it are refused, and those that exist break. */

static int is_blocked(const struct sockaddr *address) {
    if (!address || (address->sa_family != AF_INET && address->sa_family != AF_INET6)) return 0;
    int port = ntohs(((const struct sockaddr_in *)address)->sin_port);
    for (int index = 0; index < PORTS_MAX && control->ports[index]; index++)
        if (control->ports[index] == port) return 1;
    return 0;
}

static int stream_fails(int fd) {
    struct sockaddr_storage peer;
    socklen_t size = sizeof peer;
    if (!control->ports[0] || getpeername(fd, (struct sockaddr *)&peer, &size)) return 0;
    return is_blocked((struct sockaddr *)&peer) && (errno = ECONNRESET);
}

int connect(int fd, __CONST_SOCKADDR_ARG to, socklen_t size) {
    return is_blocked(to.__sockaddr__) ? (errno = EHOSTUNREACH, -1) : REAL(connect)(fd, to, size);
}

ssize_t send(int fd, const void *data, size_t size, int flags) {
    return stream_fails(fd) ? -1 : REAL(send)(fd, data, size, flags);
}

ssize_t sendto(int fd, const void *data, size_t size, int flags, __CONST_SOCKADDR_ARG to, socklen_t to_size) {
    return is_blocked(to.__sockaddr__) ? (ssize_t)size : REAL(sendto)(fd, data, size, flags, to, to_size);
}

ssize_t sendmsg(int fd, const struct msghdr *message, int flags) {
    if (is_blocked(message->msg_name)) return total(message->msg_iov, message->msg_iovlen);
    return stream_fails(fd) ? -1 : REAL(sendmsg)(fd, message, flags);
}

int sendmmsg(int fd, struct mmsghdr *messages, unsigned count, int flags) {
    if (!control->ports[0] || !count) return REAL(sendmmsg)(fd, messages, count, flags);
    ssize_t sent = sendmsg(fd, &messages->msg_hdr, flags); /* the caller comes again with the others */
    return sent < 0 ? -1 : (messages->msg_len = sent, 1);
}

/* Python's signal handler writes to a socket, on a stack that has no room for the paths in `write_fails`. */
ssize_t write(int fd, const void *data, size_t size) {
    if (is_active() && is_regular_file(fd) && write_fails(fd, -1, size)) return -1;
    return stream_fails(fd) ? -1 : REAL(write)(fd, data, size);
}

ssize_t writev(int fd, const struct iovec *parts, int count) {
    return write_fails(fd, -1, total(parts, count)) || stream_fails(fd) ? -1 : REAL(writev)(fd, parts, count);
}
