/* A preloaded library that counts and delays every request to sync. slow_disk.py builds and steers it. */
#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <stdatomic.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

#define SECOND_NS INT64_C(1000000000)

/* All processes of one machine map the same file, and so share one queue. */
static struct {
    _Atomic int64_t delay_ns, sync_count, free_at_ns;
} *disk;

__attribute__((constructor)) static void map_disk(void) {
    const char *path = getenv("SLOW_DISK");
    int file = path ? open(path, O_RDWR) : -1;
    disk = mmap(NULL, sizeof *disk, PROT_READ | PROT_WRITE, MAP_SHARED, file, 0);
    if (disk == MAP_FAILED) {
        perror("cannot map the file that SLOW_DISK names");
        _exit(1);
    }
    close(file);
}

static int sync_in_turn(long call, int file) {
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    int64_t now_ns = now.tv_sec * SECOND_NS + now.tv_nsec, free_at_ns = disk->free_at_ns, end_ns;
    do {
        end_ns = (free_at_ns > now_ns ? free_at_ns : now_ns) + disk->delay_ns;
    } while (!atomic_compare_exchange_weak(&disk->free_at_ns, &free_at_ns, end_ns));
    disk->sync_count++;
    struct timespec end = {end_ns / SECOND_NS, end_ns % SECOND_NS};
    while (clock_nanosleep(CLOCK_MONOTONIC, TIMER_ABSTIME, &end, NULL) == EINTR) {}
    return syscall(call, file);
}

int fsync(int file) { return sync_in_turn(SYS_fsync, file); }
int fdatasync(int file) { return sync_in_turn(SYS_fdatasync, file); }
int syncfs(int file) { return sync_in_turn(SYS_syncfs, file); }
