"""This program prints the periods in which the machine has kept a little work and a sync waiting.

It is a process of its own, since the soak's threads also wait for each other. It writes to the given file.
"""

import os
import sys
import time

STALL_SECONDS = 1.0
"""This is half of an election's timeout."""
WORK_SECONDS = 0.005
REST_SECONDS = 0.2

if __name__ == "__main__":
    file, ended = os.open(sys.argv[1], os.O_WRONLY | os.O_CREAT), time.time()
    while True:
        time.sleep(REST_SECONDS)
        done = time.process_time() + WORK_SECONDS
        while time.process_time() < done:
            pass
        os.pwrite(file, b"x", 0)
        os.fdatasync(file)
        began, ended = ended, time.time()
        if ended - began > STALL_SECONDS:
            print(began, ended, flush=True)
