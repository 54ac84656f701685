/* Preloaded into a node. Files in the directory FAULTY_FSYNC say what its disk does:
 *
 *   <pid>.fails       fsync and fdatasync fail with EIO
 *   <pid>.slow        they take so many milliseconds longer as the file says
 *   <pid>.hangs       they do not return while the file exists
 *   <pid>.snapshots   one call fails with ENOSPC for the node's own snapshots: 0 open, 1 write, 2 flush, 3 rename
 *   deleted/          if it exists, it gets a copy of each segment that is deleted: <directory>.<time>.<name>
 */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <libgen.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <time.h>
#include <unistd.h>

enum step { OPEN, WRITE, FLUSH, RENAME };

static int told(const char *what, char *path, size_t room) {
    const char *directory = getenv("FAULTY_FSYNC");
    if (directory == NULL) return 0;
    snprintf(path, room, "%s/%ld.%s", directory, (long)getpid(), what);
    return access(path, F_OK) == 0;
}

/* The number in such a file; -1 if there is none. */
static long told_number(const char *what) {
    char path[4096];
    long number = -1;
    if (!told(what, path, sizeof path)) return -1;
    FILE *file = fopen(path, "r");
    if (file == NULL) return -1;
    if (fscanf(file, "%ld", &number) != 1) number = -1;
    fclose(file);
    return number;
}

static int ends_with(const char *text, const char *end) {
    size_t length = strlen(text), wanted = strlen(end);
    return length >= wanted && strcmp(text + length - wanted, end) == 0;
}

static int snapshot_fails(enum step step, const char *path) {
    if (!ends_with(path, ".own.part") || told_number("snapshots") != step) return 0;
    errno = ENOSPC;
    return 1;
}

static int open_snapshot_fails(enum step step, int fd) {
    char link[64], path[4096] = {0};
    if (told_number("snapshots") != step) return 0;
    snprintf(link, sizeof link, "/proc/self/fd/%d", fd);
    return readlink(link, path, sizeof path - 1) > 0 && snapshot_fails(step, path);
}

static int sync_or_fail(long call, int fd) {
    char path[4096];
    long ms = told_number("slow");
    if (ms > 0) usleep((useconds_t)ms * 1000);
    while (told("hangs", path, sizeof path)) usleep(20000);
    if (told("fails", path, sizeof path)) {
        errno = EIO;
        return -1;
    }
    return open_snapshot_fails(FLUSH, fd) ? -1 : (int)syscall(call, fd);
}

int fsync(int fd) { return sync_or_fail(SYS_fsync, fd); }
int fdatasync(int fd) { return sync_or_fail(SYS_fdatasync, fd); }

int open64(const char *path, int flags, ...) {
    va_list rest;
    va_start(rest, flags);
    int mode = (flags & O_CREAT) || (flags & O_TMPFILE) == O_TMPFILE ? va_arg(rest, int) : 0;
    va_end(rest);
    return snapshot_fails(OPEN, path) ? -1 : openat64(AT_FDCWD, path, flags, mode);
}

ssize_t pwritev64v2(int fd, const struct iovec *buffers, int count, off64_t position, int flags) {
    static ssize_t (*real)(int, const struct iovec *, int, off64_t, int);
    if (real == NULL) real = dlsym(RTLD_NEXT, "pwritev64v2");
    return open_snapshot_fails(WRITE, fd) ? -1 : real(fd, buffers, count, position, flags);
}

int rename(const char *source, const char *target) {
    return snapshot_fails(RENAME, source) ? -1 : renameat(AT_FDCWD, source, AT_FDCWD, target);
}

/* Copies up to the first block of zeros: the rest of a segment is preallocated space. */
static void keep_copy(const char *path) {
    static const char zeros[8192];
    char block[sizeof zeros], parent[4096], target[8192];
    const char *directory = getenv("FAULTY_FSYNC"), *name = strrchr(path, '/');
    struct timespec now;
    if (directory == NULL || name == NULL) return;
    clock_gettime(CLOCK_MONOTONIC, &now);
    snprintf(parent, sizeof parent, "%s", path);
    snprintf(target, sizeof target, "%s/deleted/%s.%ld%09ld.%s", directory, basename(dirname(parent)),
             (long)now.tv_sec, now.tv_nsec, name + 1);
    int to = openat(AT_FDCWD, target, O_WRONLY | O_CREAT | O_CLOEXEC, 0640);
    if (to < 0) return;
    int from = openat(AT_FDCWD, path, O_RDONLY | O_CLOEXEC);
    ssize_t size;
    while ((size = read(from, block, sizeof block)) > 0) {
        if (write(to, block, size) != size || memcmp(block, zeros, size) == 0) break;
    }
    if (from >= 0) close(from);
    close(to);
}

int unlink(const char *path) {
    if (ends_with(path, ".log")) keep_copy(path);
    return unlinkat(AT_FDCWD, path, 0);
}
