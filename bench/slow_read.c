/* This preloaded library delays each read of a page by SLOW_READ_US microseconds, for bench/catch_up.py. */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <stdlib.h>
#include <unistd.h>

#define PAGE_BYTES 16384

#define SLOWED(name)                                                              \
    ssize_t name(int descriptor, void *buffer, size_t bytes, off_t offset)        \
    {                                                                             \
        static ssize_t (*original)(int, void *, size_t, off_t);                   \
        if (!original)                                                            \
            original = dlsym(RTLD_NEXT, #name);                                   \
        if (bytes == PAGE_BYTES)                                                  \
            usleep(atoi(getenv("SLOW_READ_US")));                                 \
        return original(descriptor, buffer, bytes, offset);                       \
    }

SLOWED(pread)
SLOWED(pread64)
