// A disk that takes DELAY_MS longer to confirm what was written, for the program that this is loaded into.
#define _GNU_SOURCE
#include <dlfcn.h>
#include <unistd.h>

#ifndef DELAY_MS
#define DELAY_MS 300
#endif

static int slowly(const char *name, int file) {
    int (*confirm)(int) = (int (*)(int))dlsym(RTLD_NEXT, name);
    usleep(DELAY_MS * 1000);
    return confirm(file);
}

int fsync(int file) { return slowly("fsync", file); }
int fdatasync(int file) { return slowly("fdatasync", file); }
