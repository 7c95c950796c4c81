/* Preloaded into a node: a disk that fails, ports that cannot be reached, and a date that has moved.
 *
 * CHAOS_CONTROL names a file that the test changes while the process runs (see shim.py).
 * Disk faults concern only the files below CHAOS_FOLDER. Needs 64-bit Linux with glibc.
 */
#define _GNU_SOURCE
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

enum { SOUND, WRITES_FAIL, ALL_FAILS, READ_ONLY, FULL };
enum access { READS, ALTERS, GROWS };
enum { PORTS_MAX = 16 };

static const struct control {
    int64_t ahead_seconds, disk, ports[PORTS_MAX]; /* the first 0 ends the ports */
} no_faults;
static const volatile struct control *control = &no_faults;
static const char *folder;

#define REAL(name) ({ static __typeof__(name) *real; real ? real : (real = dlsym(RTLD_NEXT, #name)); })
#define ALIAS(name, other) extern __typeof__(name) shim_##other __asm__(#other) __attribute__((alias(#name), copy(name)))

__attribute__((constructor)) static void attach(void) {
    const char *path = getenv("CHAOS_CONTROL");
    if (!path) return;
    folder = getenv("CHAOS_FOLDER");
    int fd = syscall(SYS_openat, AT_FDCWD, path, O_RDONLY);
    void *mapped = mmap(NULL, sizeof *control, PROT_READ, MAP_SHARED, fd, 0);
    if (mapped == MAP_FAILED) abort();
    control = mapped;
    close(fd);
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

/* The disk. Each `..._fails` sets errno when it returns true. */

static int is_faulty(const char *path) {
    return control->disk && folder && !strncmp(path, folder, strlen(folder));
}

static int is_faulty_fd(int fd) {
    if (!control->disk) return 0;
    char link[32], path[PATH_MAX] = "";
    snprintf(link, sizeof link, "/proc/self/fd/%d", fd);
    return readlink(link, path, sizeof path - 1) > 0 && is_faulty(path);
}

static int access_fails(enum access access) {
    int disk = control->disk, error = 0;
    if (disk == ALL_FAILS || (disk == WRITES_FAIL && access != READS)) error = EIO;
    if (disk == READ_ONLY && access != READS) error = EROFS;
    if (disk == FULL && access == GROWS) error = ENOSPC;
    return error && (errno = error);
}

static int path_fails(const char *path, enum access access) { return is_faulty(path) && access_fails(access); }

static int fd_fails(int fd, enum access access) { return is_faulty_fd(fd) && access_fails(access); }

/* A negative offset stands for the file's position. */
static int write_fails(int fd, off_t offset, size_t size) {
    struct stat file;
    if (!is_faulty_fd(fd) || fstat(fd, &file)) return 0;
    if (offset < 0) offset = fcntl(fd, F_GETFL) & O_APPEND ? file.st_size : lseek(fd, 0, SEEK_CUR);
    return access_fails(offset + (off_t)size > file.st_size ? GROWS : ALTERS);
}

static size_t total(const struct iovec *parts, int count) {
    size_t size = 0;
    while (count--) size += parts[count].iov_len;
    return size;
}

int open(const char *path, int flags, ...) {
    va_list rest;
    va_start(rest, flags);
    mode_t mode = flags & O_CREAT || (flags & O_TMPFILE) == O_TMPFILE ? va_arg(rest, mode_t) : 0;
    va_end(rest);
    if (is_faulty(path)) {
        int is_new = flags & O_CREAT && access(path, F_OK);
        int is_refused = control->disk == READ_ONLY && (flags & O_ACCMODE) != O_RDONLY;
        if ((is_new || is_refused || flags & O_TRUNC) && access_fails(is_new ? GROWS : ALTERS)) return -1;
    }
    return REAL(open)(path, flags, mode);
}
ALIAS(open, open64);

ssize_t read(int fd, void *data, size_t size) { return fd_fails(fd, READS) ? -1 : REAL(read)(fd, data, size); }

ssize_t pread(int fd, void *data, size_t size, off_t at) {
    return fd_fails(fd, READS) ? -1 : REAL(pread)(fd, data, size, at);
}
ALIAS(pread, pread64);

ssize_t preadv2(int fd, const struct iovec *parts, int count, off_t at, int flags) {
    return fd_fails(fd, READS) ? -1 : REAL(preadv2)(fd, parts, count, at, flags);
}
ALIAS(preadv2, preadv64v2);

ssize_t pwrite(int fd, const void *data, size_t size, off_t at) {
    return write_fails(fd, at, size) ? -1 : REAL(pwrite)(fd, data, size, at);
}
ALIAS(pwrite, pwrite64);

ssize_t pwritev2(int fd, const struct iovec *parts, int count, off_t at, int flags) {
    return write_fails(fd, at, total(parts, count)) ? -1 : REAL(pwritev2)(fd, parts, count, at, flags);
}
ALIAS(pwritev2, pwritev64v2);

int fallocate(int fd, int mode, off_t at, off_t size) {
    int fails = mode & FALLOC_FL_PUNCH_HOLE ? fd_fails(fd, ALTERS) : write_fails(fd, at, size);
    return fails ? -1 : REAL(fallocate)(fd, mode, at, size);
}
ALIAS(fallocate, fallocate64);

int posix_fallocate(int fd, off_t at, off_t size) {
    return write_fails(fd, at, size) ? errno : REAL(posix_fallocate)(fd, at, size);
}
ALIAS(posix_fallocate, posix_fallocate64);

int ftruncate(int fd, off_t size) { return fd_fails(fd, ALTERS) ? -1 : REAL(ftruncate)(fd, size); }
ALIAS(ftruncate, ftruncate64);

int fsync(int fd) { return fd_fails(fd, ALTERS) ? -1 : REAL(fsync)(fd); }
int fdatasync(int fd) { return fd_fails(fd, ALTERS) ? -1 : REAL(fdatasync)(fd); }
int unlink(const char *path) { return path_fails(path, ALTERS) ? -1 : REAL(unlink)(path); }
int rename(const char *from, const char *to) { return path_fails(to, ALTERS) ? -1 : REAL(rename)(from, to); }

int mkdir(const char *path, mode_t mode) {
    return is_faulty(path) && access(path, F_OK) && access_fails(GROWS) ? -1 : REAL(mkdir)(path, mode);
}

int statvfs(const char *path, struct statvfs *found) {
    int result = REAL(statvfs)(path, found);
    if (!result && is_faulty(path) && control->disk == FULL) found->f_bfree = found->f_bavail = 0;
    if (!result && is_faulty(path) && control->disk == READ_ONLY) found->f_flag |= ST_RDONLY;
    return result;
}
ALIAS(statvfs, statvfs64);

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

ssize_t write(int fd, const void *data, size_t size) {
    return write_fails(fd, -1, size) || stream_fails(fd) ? -1 : REAL(write)(fd, data, size);
}

ssize_t writev(int fd, const struct iovec *parts, int count) {
    return write_fails(fd, -1, total(parts, count)) || stream_fails(fd) ? -1 : REAL(writev)(fd, parts, count);
}
