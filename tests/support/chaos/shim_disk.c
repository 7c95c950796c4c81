/* The part of shim.c that stands between a process and the files below CHAOS_FOLDER.
 *
 * `control->disk` is a state of the whole disk. `control->error` is one error number, or HANG. It strikes when
 * `countdown` calls named `call` have been made on `file`, and then lasts as `scope` says.
 *
 * CHAOS_TRACE gets a line for each call. CHAOS_JOURNAL gets the writes and syncs, from which writeback.py works out what
 * a failed fsync or a power cut has lost. With a journal no sync reaches the real disk, which saves time.
 *
 * While `holds_syncs` is set, each sync of a file whose name begins with `held_prefix` takes the next number from
 * `held_count`, and waits until `passed_count` has reached that number.
 */

enum { SOUND, WRITES_FAIL, ALL_FAILS, READ_ONLY, FULL };
enum { HANG = -1 };
enum { ONCE, ONE_FILE, WHOLE_DISK };
enum { READS = 1, ALTERS = 2, GROWS = 4, SYNCS = 8, BY_PATH = 16, OPENS = 32, MAY_WRITE = 64 }; /* what a call does */
enum { WRITTEN, SYNCED, SYNC_FAILED, TRUNCATED }; /* the records of the journal */
enum { PAGE_BYTES = 4096 };

static int is_active(void) {
    return folder && (control->disk || control->error || control->is_traced || control->is_journaled || control->holds_syncs);
}

static int is_watched(const char *path) {
    if (!is_active() || strncmp(path, folder, strlen(folder))) return 0;
    return path[strlen(folder)] == '/' || !path[strlen(folder)];
}

/* Fills in `path`, which has room for PATH_MAX bytes. */
static int is_watched_fd(int fd, char *path) {
    if (!is_active()) return 0;
    char link[32];
    snprintf(link, sizeof link, "/proc/self/fd/%d", fd);
    int before = errno;
    ssize_t size = readlink(link, path, PATH_MAX - 1);
    errno = before;
    return size > 0 && (path[size] = 0, is_watched(path));
}

/* Gives a file a name that is the same in every run: numbers become N, and random names "temporary". */
static void name_file(const char *path, char *name) {
    static const char *const random_names[] = {".ralnode-", "tmp", "#", "etilqs_", NULL};
    const char *from = path + strlen(folder), *last = strrchr(from, '/');
    strcpy(name, ".");
    if (!last || !from[1]) return;
    strcpy(name, "temporary");
    for (const char *const *each = random_names; *each; each++)
        if (!strncmp(last + 1, *each, strlen(*each))) return;
    int size = 0;
    for (from++; *from && *from != ' ' && size < NAME_BYTES - 1; from++) /* a space begins " (deleted)" */
        if (!isdigit(*from)) name[size++] = *from;
        else if (!isdigit(from[1])) name[size++] = 'N';
    name[size] = 0;
}

static int error_of_state(int does) {
    int disk = control->disk;
    if (disk == ALL_FAILS && does & (READS | ALTERS)) return EIO;
    if (disk == WRITES_FAIL && does & ALTERS) return EIO;
    if (disk == READ_ONLY && does & (ALTERS | MAY_WRITE)) return EROFS;
    return disk == FULL && does & GROWS ? ENOSPC : 0;
}

static int can_have(int error, int does) {
    if (error == EMFILE) return does & OPENS;
    if (error == EACCES) return does & BY_PATH;
    return error == ENOSPC ? does & (GROWS | SYNCS) : 1;
}

static int error_of_call(const char *call, const char *name, int does) {
    int error = control->error, is_file = !strcmp(name, (const char *)control->file);
    if (!error) return 0;
    if (control->countdown > 0) {
        if (!is_file || strcmp(call, (const char *)control->call)) return 0;
        return __atomic_sub_fetch(&control->countdown, 1, __ATOMIC_SEQ_CST) ? 0 : error;
    }
    int is_within = control->scope == WHOLE_DISK || (control->scope == ONE_FILE && is_file);
    return is_within && can_have(error, does) ? error : 0;
}

/* Each `..._fails` sets errno when it returns true. */

static int path_fails(const char *call, const char *path, int does) {
    if (!is_watched(path)) return 0;
    char name[NAME_BYTES], line[2 * NAME_BYTES];
    name_file(path, name);
    if (control->is_traced) syscall(SYS_write, trace, line, snprintf(line, sizeof line, "%s %s %d\n", call, name, does));
    int error = error_of_call(call, name, does);
    if (error == HANG)
        for (error = 0; control->error == HANG;) usleep(5000);
    if (!error) error = error_of_state(does);
    return error && (errno = error);
}

static int fd_fails(const char *call, int fd, int does) {
    char path[PATH_MAX];
    return is_watched_fd(fd, path) && path_fails(call, path, does);
}

/* A write is noted with what its pages held before. */
static void note(int64_t kind, int fd, off_t offset, size_t size) {
    char path[PATH_MAX], link[32];
    struct stat file;
    if (!control->is_journaled || !is_watched_fd(fd, path) || REAL(fstat)(fd, &file) || !S_ISREG(file.st_mode)) return;
    off_t start = offset / PAGE_BYTES * PAGE_BYTES, end = (offset + size + PAGE_BYTES - 1) / PAGE_BYTES * PAGE_BYTES;
    char *old = malloc(end - start + 1);
    snprintf(link, sizeof link, "/proc/self/fd/%d", fd);
    /* Closing a second descriptor would release the locks of the process, so only a write-only file gets one. */
    int reader = (fcntl(fd, F_GETFL) & O_ACCMODE) == O_WRONLY ? REAL(open)(link, O_RDONLY) : fd;
    ssize_t old_size = kind == WRITTEN ? REAL(pread)(reader, old, end - start, start) : 0;
    int64_t head[] = {kind, file.st_ino, offset, size, old_size < 0 ? 0 : old_size};
    syscall(SYS_writev, journal, (struct iovec[]){{head, sizeof head}, {old, head[4]}}, 2);
    if (reader != fd) close(reader);
    free(old);
}

/* A negative offset stands for the file's position. */
static int change_fails(const char *call, int fd, off_t *offset, size_t size) {
    char path[PATH_MAX];
    struct stat file;
    if (!is_watched_fd(fd, path) || REAL(fstat)(fd, &file)) return 0;
    if (*offset < 0) *offset = fcntl(fd, F_GETFL) & O_APPEND ? file.st_size : lseek(fd, 0, SEEK_CUR);
    return path_fails(call, path, ALTERS | (*offset + (off_t)size > file.st_size ? GROWS : 0));
}

static int is_regular_file(int fd) {
    struct stat file;
    return !syscall(SYS_fstat, fd, &file) && S_ISREG(file.st_mode);
}

__attribute__((noinline)) static int write_fails(int fd, off_t offset, size_t size) {
    if (change_fails("write", fd, &offset, size)) return 1;
    if (offset >= 0) note(WRITTEN, fd, offset, size);
    return 0;
}

static void wait_while_held(int fd) {
    char path[PATH_MAX], name[NAME_BYTES];
    const char *prefix = (const char *)control->held_prefix;
    if (!control->holds_syncs || !is_watched_fd(fd, path)) return;
    name_file(path, name);
    if (strncmp(name, prefix, strlen(prefix))) return;
    int64_t number = __atomic_add_fetch(&control->held_count, 1, __ATOMIC_SEQ_CST);
    while (control->holds_syncs && control->passed_count < number) usleep(5000);
}

static int sync_with(int (*real)(int), int fd) {
    wait_while_held(fd);
    if (fd_fails("sync", fd, ALTERS | SYNCS)) {
        int error = errno;
        note(SYNC_FAILED, fd, 0, 0);
        return errno = error, -1;
    }
    note(SYNCED, fd, 0, 0);
    return journal < 0 ? real(fd) : 0;
}

static size_t total(const struct iovec *parts, int count) {
    size_t size = 0;
    while (count--) size += parts[count].iov_len;
    return size;
}

int open(const char *path, int flags, ...) {
    va_list rest;
    va_start(rest, flags);
    int is_unnamed = (flags & O_TMPFILE) == O_TMPFILE;
    mode_t mode = flags & O_CREAT || is_unnamed ? va_arg(rest, mode_t) : 0;
    va_end(rest);
    if (!is_watched(path)) return REAL(open)(path, flags, mode);
    int is_new = is_unnamed || (flags & O_CREAT && REAL(access)(path, F_OK));
    int does = (is_new ? ALTERS | GROWS : flags & O_TRUNC ? ALTERS : 0) | (flags & O_ACCMODE ? MAY_WRITE : 0);
    if (path_fails("open", path, does | BY_PATH | OPENS)) return -1;
    int fd = REAL(open)(path, flags, mode);
    if (fd >= 0 && does & ALTERS) note(TRUNCATED, fd, 0, 0);
    return fd;
}
ALIAS(open, open64);

DIR *opendir(const char *path) { return path_fails("list", path, BY_PATH | OPENS) ? NULL : REAL(opendir)(path); }

ssize_t read(int fd, void *data, size_t size) { return fd_fails("read", fd, READS) ? -1 : REAL(read)(fd, data, size); }

ssize_t pread(int fd, void *data, size_t size, off_t at) {
    return fd_fails("read", fd, READS) ? -1 : REAL(pread)(fd, data, size, at);
}
ALIAS(pread, pread64);

ssize_t preadv2(int fd, const struct iovec *parts, int count, off_t at, int flags) {
    return fd_fails("read", fd, READS) ? -1 : REAL(preadv2)(fd, parts, count, at, flags);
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

/* A Python that was built for an old glibc, as the executable's is, calls these in place of preadv2 and pwritev2. */
ssize_t preadv(int fd, const struct iovec *parts, int count, off_t at) {
    return fd_fails("read", fd, READS) ? -1 : REAL(preadv)(fd, parts, count, at);
}
ALIAS(preadv, preadv64);

ssize_t pwritev(int fd, const struct iovec *parts, int count, off_t at) {
    return write_fails(fd, at, total(parts, count)) ? -1 : REAL(pwritev)(fd, parts, count, at);
}
ALIAS(pwritev, pwritev64);

int fallocate(int fd, int mode, off_t at, off_t size) {
    int fails = mode & FALLOC_FL_PUNCH_HOLE ? fd_fails("punch", fd, ALTERS) : change_fails("allocate", fd, &at, size);
    return fails ? -1 : REAL(fallocate)(fd, mode, at, size);
}
ALIAS(fallocate, fallocate64);

int posix_fallocate(int fd, off_t at, off_t size) {
    return change_fails("allocate", fd, &at, size) ? errno : REAL(posix_fallocate)(fd, at, size);
}
ALIAS(posix_fallocate, posix_fallocate64);

int ftruncate(int fd, off_t size) {
    if (fd_fails("truncate", fd, ALTERS)) return -1;
    note(TRUNCATED, fd, size, 0);
    return REAL(ftruncate)(fd, size);
}
ALIAS(ftruncate, ftruncate64);

int fsync(int fd) { return sync_with(REAL(fsync), fd); }
int fdatasync(int fd) { return sync_with(REAL(fdatasync), fd); }
int fchmod(int fd, mode_t mode) { return fd_fails("chmod", fd, 0) ? -1 : REAL(fchmod)(fd, mode); }
int unlink(const char *path) { return path_fails("unlink", path, ALTERS | BY_PATH) ? -1 : REAL(unlink)(path); }

int rename(const char *from, const char *to) {
    return path_fails("rename", to, ALTERS | BY_PATH) ? -1 : REAL(rename)(from, to);
}

int link(const char *from, const char *to) {
    return path_fails("link", to, ALTERS | GROWS | BY_PATH) ? -1 : REAL(link)(from, to);
}

int mkdir(const char *path, mode_t mode) {
    int is_new = is_watched(path) && REAL(access)(path, F_OK);
    return path_fails("mkdir", path, BY_PATH | (is_new ? ALTERS | GROWS : 0)) ? -1 : REAL(mkdir)(path, mode);
}

int access(const char *path, int mode) { return path_fails("stat", path, BY_PATH) ? -1 : REAL(access)(path, mode); }

int stat(const char *path, struct stat *found) { return path_fails("stat", path, BY_PATH) ? -1 : REAL(stat)(path, found); }
ALIAS(stat, stat64);

int lstat(const char *path, struct stat *found) { return path_fails("stat", path, BY_PATH) ? -1 : REAL(lstat)(path, found); }
ALIAS(lstat, lstat64);

int fstat(int fd, struct stat *found) { return fd_fails("fstat", fd, 0) ? -1 : REAL(fstat)(fd, found); }
ALIAS(fstat, fstat64);

int statvfs(const char *path, struct statvfs *found) {
    if (path_fails("statvfs", path, BY_PATH) || REAL(statvfs)(path, found)) return -1;
    int is_filled = control->error == ENOSPC && control->scope == WHOLE_DISK && control->countdown <= 0;
    if (is_watched(path) && (is_filled || control->disk == FULL)) found->f_bfree = found->f_bavail = 0;
    if (is_watched(path) && control->disk == READ_ONLY) found->f_flag |= ST_RDONLY;
    return 0;
}
ALIAS(statvfs, statvfs64);
