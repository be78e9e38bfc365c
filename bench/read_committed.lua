-- This script runs READ COMMITTED transactions of ten point selects, with or without local reads.
require("oltp_common")

sysbench.cmdline.options.consistency = {"The sessions' wolfscale_consistency", "node"}
sysbench.cmdline.options.local_reads = {"The sessions' wolfscale_local_transaction_reads", 1}

function prepare_statements()
   con:query("SET SESSION wolfscale_consistency = '" .. sysbench.opt.consistency .. "'")
   con:query("SET SESSION wolfscale_local_transaction_reads = " .. sysbench.opt.local_reads)
   con:query("SET SESSION TRANSACTION ISOLATION LEVEL READ COMMITTED")
   prepare_begin()
   prepare_commit()
   prepare_point_selects()
end

function event()
   begin()
   execute_point_selects()
   commit()
end
