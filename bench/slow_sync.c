/* This preloaded library delays each sync by the microseconds that the file SLOW_SYNC_FILE holds.
 * The file is mapped, so bench/systems.py can change the delay while the servers run. */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <fcntl.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <unistd.h>

static const volatile uint32_t *delay;

__attribute__((constructor)) static void map_delay(void)
{
    int file = open(getenv("SLOW_SYNC_FILE"), O_RDONLY);
    delay = mmap(NULL, sizeof *delay, PROT_READ, MAP_SHARED, file, 0);
    if (delay == MAP_FAILED) {
        perror("SLOW_SYNC_FILE");
        abort();
    }
    close(file);
}

#define SLOWED(name)                            \
    int name(int descriptor)                    \
    {                                           \
        static int (*original)(int);            \
        if (!original)                          \
            original = dlsym(RTLD_NEXT, #name); \
        int result = original(descriptor);      \
        if (result == 0 && *delay)              \
            usleep(*delay);                     \
        return result;                          \
    }

SLOWED(fsync)
SLOWED(fdatasync)
SLOWED(syncfs)
