// A library for LD_PRELOAD that gives a broker disks that can hang or fail, and marks its connections for the firewall.
//
// FAULTY_HOST_MARK    the SO_MARK of each connection that the process opens
// FAULTY_HOST_DISKS   a file whose first byte is 'h' (hang), 'f' (fail), or anything else for a healthy disk.
//                     The rest is the prefix of the affected paths, and ends with a zero byte.
//
// Only writes and flushes are affected. Reads go on, as they do from the page cache.
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/socket.h>
#include <sys/uio.h>
#include <unistd.h>

static volatile const char *disks;
static int mark;

__attribute__((constructor)) static void load(void) {
    mark = atoi(getenv("FAULTY_HOST_MARK"));
    int file = open(getenv("FAULTY_HOST_DISKS"), O_RDONLY);
    disks = mmap(NULL, PATH_MAX, PROT_READ, MAP_SHARED, file, 0);
    if (disks == MAP_FAILED) abort();
    close(file);
}

static void read_path(int file, char path[PATH_MAX]) {
    char link[32];
    snprintf(link, sizeof link, "/proc/self/fd/%d", file);
    ssize_t size = readlink(link, path, PATH_MAX - 1);
    path[size < 0 ? 0 : size] = 0;
}

// Waits while the file's disk hangs, and tells whether it has failed.
static int fails(int file) {
    if (!disks || (*disks != 'h' && *disks != 'f')) return 0;
    char path[PATH_MAX];
    const char *prefix = (const char *)disks + 1;
    read_path(file, path);
    if (strncmp(path, prefix, strlen(prefix))) return 0;
    while (*disks == 'h') usleep(50000);
    if (*disks != 'f') return 0;
    errno = EIO;
    return 1;
}

#define REAL(name) \
    static typeof(name) *real; \
    if (!real) real = dlsym(RTLD_NEXT, #name)

#define ON_DISK(type, name, parameters, arguments) \
    type name parameters { \
        REAL(name); \
        return fails(file) ? -1 : real arguments; \
    }

ON_DISK(ssize_t, write, (int file, const void *bytes, size_t size), (file, bytes, size))
ON_DISK(ssize_t, writev, (int file, const struct iovec *parts, int count), (file, parts, count))
ON_DISK(ssize_t, pwrite64, (int file, const void *bytes, size_t size, off64_t at), (file, bytes, size, at))
ON_DISK(int, ftruncate64, (int file, off64_t size), (file, size))
ON_DISK(int, fsync, (int file), (file))
ON_DISK(int, fdatasync, (int file), (file))

int connect(int socket, __CONST_SOCKADDR_ARG address, socklen_t size) {
    REAL(connect);
    if (mark && setsockopt(socket, SOL_SOCKET, SO_MARK, &mark, sizeof mark)) abort();
    return real(socket, address, size);
}
