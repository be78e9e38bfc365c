-- This script sends the statements of a workload. load.py steers its clients through a shared file.
require("oltp_common")
local ffi = require("ffi")
local KEPT_TIMES = 256
ffi.cdef([[
   typedef struct {
      int64_t runs, paused, seed, reads, failed, last_error, timed;
      double interval_seconds, requests, times_seconds[$];
   } load_client;
   typedef struct { long seconds, nanoseconds; } load_time;
   int open(const char *, int);
   int close(int);
   void *mmap(void *, size_t, int, int, int, long);
   int usleep(unsigned);
   int clock_gettime(int, load_time *);
]], KEPT_TIMES)
local O_RDWR, PROT_READ_WRITE, MAP_SHARED, CLOCK_MONOTONIC = 2, 3, 1, 1
local POLL_SECONDS = 0.05

local random, clock = sysbench.rand.uniform, ffi.new("load_time")
local requests, client, due, same_table, same_id = {}, nil, 0, nil, nil
local counted, must_roll_back = 0, false

local function any_table() return "sbtest" .. random(1, sysbench.opt.tables) end
local function any_id() return random(1, sysbench.opt.table_size) end

-- The values whose names begin with "same" are drawn once for each request.
local VALUES = {
   table = any_table,
   id = any_id,
   same_table = function() return same_table end,
   same_id = function() return same_id end,
   c = get_c_value,
   pad = get_pad_value,
   between = function(rows)
      local first = random(1, sysbench.opt.table_size - rows)
      return string.format("BETWEEN %d AND %d", first, first + rows - 1)
   end,
}

local function value(name, argument) return VALUES[name](tonumber(argument)) end

local function now()
   ffi.C.clock_gettime(CLOCK_MONOTONIC, clock)
   return tonumber(clock.seconds) + tonumber(clock.nanoseconds) / 1e9
end

local function sleep(seconds) ffi.C.usleep(1e6 * math.max(0, math.min(seconds, POLL_SECONDS))) end

function thread_init()
   local file = ffi.C.open(os.getenv("LOAD_FILE"), O_RDWR)
   local size = ffi.sizeof("load_client") * sysbench.opt.threads
   local clients = ffi.C.mmap(nil, size, PROT_READ_WRITE, MAP_SHARED, file, 0)
   ffi.C.close(file)
   client = ffi.cast("volatile load_client *", clients) + sysbench.tid
   for line in os.getenv("LOAD_REQUESTS"):gmatch("[^\n]+") do
      local request = {}
      for sql in line:gmatch("[^\t]+") do table.insert(request, sql) end
      table.insert(requests, request)
   end
   con = sysbench.sql.driver():connect()
   for sql in os.getenv("LOAD_SESSION"):gmatch("[^\t]+") do con:query(sql) end
end

local function pause()
   client.paused = 1
   while client.runs == 0 do sleep(POLL_SECONDS) end
   client.paused = 0
   -- At a given rate, the same seed repeats the times of arrival, the tables and the keys on another system.
   random = client.interval_seconds > 0 and math.random or sysbench.rand.uniform
   math.randomseed(tonumber(client.seed))
   due = now()
end

local function wait_for_arrival()
   due = due - client.interval_seconds * math.log(1 - math.random())
   while now() < due and client.runs == 1 do sleep(due - now()) end
end

function event()
   local request, first = requests[random(1, #requests)], 1
   local is_transaction = request[#request] == "COMMIT"
   counted = 0
   if must_roll_back then
      -- This is not retried, since a broken server would then keep the client from pausing.
      must_roll_back = false
      con:query("ROLLBACK")
   end
   if client.runs == 0 then
      pause()
      -- Clients start together. If all began with the same statement, their commits would share one sync.
      if not is_transaction and client.interval_seconds == 0 then first = random(1, #request) end
   end
   if client.interval_seconds > 0 then wait_for_arrival() end
   same_table, same_id = any_table(), any_id()
   local began = now()
   for place = first, #request do
      if client.runs == 0 and (place == first or not is_transaction) then return end
      must_roll_back = is_transaction
      con:query((request[place]:gsub("{([%w_]+):?(%d*)}", value)))
      if request[place]:sub(1, 6) == "SELECT" then client.reads = client.reads + 1 end
      -- A turn has few whole requests of each client, so each statement counts as its part of one.
      counted = counted + 1 / #request
      client.requests = client.requests + 1 / #request
   end
   must_roll_back = false
   if client.interval_seconds > 0 and client.timed < KEPT_TIMES then
      client.times_seconds[client.timed] = now() - began
      client.timed = client.timed + 1
   end
end

function sysbench.hooks.before_restart_event(failure)
   client.requests = client.requests - counted
   client.failed = client.failed + 1
   client.last_error = failure.sql_errno
end
