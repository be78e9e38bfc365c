"""These clauses give a table with a column `i` what an interrupted ALTER TABLE of release 0.2.0 left."""

_HIDDEN = "INVISIBLE COMMENT 'WolfScale: part of an unfinished ALTER TABLE'"
HELPER_COLUMNS = (
    f"ADD wolfscale_helper_number BIGINT {_HIDDEN}, "
    f"ADD wolfscale_helper_hash INT UNSIGNED DEFAULT (CRC32(i)) {_HIDDEN}, "
    "ADD UNIQUE wolfscale_helper_hash (wolfscale_helper_hash, wolfscale_helper_number)"
)
