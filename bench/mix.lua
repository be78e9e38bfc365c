-- This script's event is a request of ten statements in autocommit mode: six point selects, three joins
-- and one UPDATE. All of them choose among the same tables.
require("oltp_common")

local JOINED_ROWS = 500
local random = sysbench.rand.uniform

local function any_table()
   return "sbtest" .. random(1, sysbench.opt.tables)
end

local function join()
   local first = random(1, sysbench.opt.table_size - JOINED_ROWS)
   con:query(string.format(
      "SELECT LEFT(b.pad, 2) AS category, COUNT(*) AS items, SUM(a.k) AS total " ..
      "FROM %s a JOIN %s b ON b.id = a.k WHERE a.id BETWEEN %d AND %d " ..
      "GROUP BY category ORDER BY total DESC LIMIT 10",
      any_table(), any_table(), first, first + JOINED_ROWS - 1))
end

local function point()
   con:query(string.format("SELECT c FROM %s WHERE id = %d", any_table(), random(1, sysbench.opt.table_size)))
end

local function update()
   con:query(string.format(
      "UPDATE %s SET c = '%s' WHERE id = %d", any_table(), get_c_value(), random(1, sysbench.opt.table_size)))
end

local STATEMENTS = {point, point, join, point, point, join, point, point, join, update}

function prepare_statements()
end

function event()
   -- Clients start together. If all began with the same statement, their commits would share one sync.
   for place = 1, #STATEMENTS do
      STATEMENTS[(sysbench.tid + place) % #STATEMENTS + 1]()
   end
end
