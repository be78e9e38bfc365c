-- This script runs another of sysbench's, and lets turns.py pause and count its clients through a shared file.
package.path = package.path .. ";" .. os.getenv("COUNTED_DIRECTORY") .. "/?.lua"
require(os.getenv("COUNTED_SCRIPT"))
local ffi = require("ffi")
ffi.cdef [[
   typedef struct { int64_t command, paused, transactions; } counted_client;
   int open(const char *, int);
   void *mmap(void *, size_t, int, int, int, long);
   int usleep(unsigned);
]]
local O_RDWR, PROT_READ_WRITE, MAP_SHARED = 2, 3, 1
local PAUSE, LEAVE = 1, 2
local connect, transaction, client = thread_init, event, nil

function thread_init()
   local file = ffi.C.open(os.getenv("COUNTED_FILE"), O_RDWR)
   local size = ffi.sizeof("counted_client") * sysbench.opt.threads
   local clients = ffi.C.mmap(nil, size, PROT_READ_WRITE, MAP_SHARED, file, 0)
   client = ffi.cast("volatile counted_client *", clients) + sysbench.tid
   connect()
end

function event()
   transaction()
   client.transactions = client.transactions + 1
   -- A client pauses only after a success, since a failed transaction may still hold locks.
   while client.command == PAUSE do
      client.paused = 1
      ffi.C.usleep(10000)
   end
   client.paused = 0
   return client.command == LEAVE
end
