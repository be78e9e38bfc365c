-- This script is sysbench's oltp_point_select with a choice of WolfScale's consistency level.
require("oltp_point_select")

sysbench.cmdline.options.consistency = {"The sessions' wolfscale_consistency", "unchanged"}

local connect = thread_init

function thread_init()
   connect()
   if sysbench.opt.consistency ~= "unchanged" then
      con:query("SET SESSION wolfscale_consistency = '" .. sysbench.opt.consistency .. "'")
   end
end
