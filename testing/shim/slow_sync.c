/* A preloaded library that slows the syncs of a running process down.
 *
 * SHIM_SLOW_SYNC names a file. Each sync takes as many milliseconds longer as that file has bytes at the moment.
 */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

static int delayed(const char *name, int fd) {
    const char *path = getenv("SHIM_SLOW_SYNC");
    struct stat file;
    if (path && stat(path, &file) == 0 && file.st_size > 0) usleep(file.st_size * 1000);

    int (*next)(int) = (int (*)(int))dlsym(RTLD_NEXT, name);
    return next(fd);
}

int fsync(int fd) { return delayed("fsync", fd); }

int fdatasync(int fd) { return delayed("fdatasync", fd); }
