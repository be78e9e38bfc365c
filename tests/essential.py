"""`make test` runs the fast tests and these, which cover each promise on real servers at least once.

An entry is a file, or the beginning of a test's id. `make test-all` runs all other tests. The gate's soak
run adds partitions, clones, full and differential backups and their restores, a switchover and reloads under
load, commits that lose their leader, logins after a `GRANT`, reads beside heavy work, and writes in another
time zone, so these need not.
"""

PROMISES = {
    "A newcomer installs it and takes the tour": [
        "end_to_end/test_tour.py",
        "end_to_end/test_readme.py::test_sql",
    ],
    "All servers hold the same data": [
        "end_to_end/test_data.py::test_rows_of_every_column_type",
        "end_to_end/test_data.py::test_ddl_in_all_forms",
        "end_to_end/test_data.py::test_accounts_grants",
        "replication/capture/test_capture_mariadb.py",
    ],
    "No event runs twice, and no sequence repeats a value": [
        "replication/mariadb/test_event_record_mariadb.py::test_takeover_adds_the_logs_statements",
        "faults/test_sequence_values.py::test_commit_is_not_held_up",
    ],
    "A difference is found and repaired": ["end_to_end/damage/test_verify.py::test_each_kind"],
    "A repair destroys no good data": ["faults/test_conflicts.py"],
    "No acknowledged commit is lost": ["faults/test_power_cuts.py::test_power_cuts_of_leader_and_follower"],
    "No crash loses what a plain MariaDB would keep": [
        "faults/test_crash_points.py::test_crash_in_a_change_of_a_table_leaves_what_a_plain_server_has[alone]"
    ],
    "An open transaction outlives its leader": [
        "proxy/failover/test_transaction_replay.py",
        "proxy/failover/test_barrier.py",
        "proxy/failover/test_divided_queries.py::test_query_in_flight_gets_the_packets_of_a_whole_one",
        "proxy/session/test_batches.py::test_batch_takes_one_round_trip",
        "proxy/session/test_batches.py::test_commits_after_an_unseen_deadlock",
    ],
    "A transaction behaves as on one MariaDB": [
        "differential/test_transactions.py::test_generated_programs_run_as_on_one_mariadb[half",
        "end_to_end/reads/test_view_reads.py::test_views_show_the_state_of_the_session[False]",
        "end_to_end/test_clients_that_leave.py",
        "proxy/session/test_stalls.py::test_client_that_stalls_loses_its_session_and_its_locks[follower]",
    ],
    "A client learns what became of its commit": [
        "proxy/failover/test_failover.py",
        "proxy/session/test_stop.py",
    ],
    "A KILL QUERY reaches its statement, and the node's own interruption does no harm": [
        "proxy/session/test_kill_at_every_step.py",
        "replication/mariadb/test_interruptions_mariadb.py",
    ],
    "A statement ends at most two servers": [
        "proxy/failover/test_deadly_statements.py::test_each_death_of_a_single_server_counts_and_nothing_else",
        "proxy/failover/test_deadly_statements.py::test_each_statement_has_its_own_two_servers",
    ],
    "A failover takes seconds": [
        "end_to_end/failover/test_quick_failover.py::test_old_leader_that_returns",
    ],
    "A rolling restart fails no request": [
        "end_to_end/test_haproxy_recipe.py::test_rolling_restart_fails_no_request"
    ],
    "A long ALTER costs neither failover nor fresh reads": ["faults/test_long_alter.py::test_generated"],
    "A batch job waits for the followers, and nobody else": [
        "end_to_end/failover/test_heavy_sessions.py::test_heavy_sessions_wait_without_locks_and_small_commits_pass[True]"
    ],
    "A full machine keeps no read from its KILL, and none behind a lock": [
        "end_to_end/reads/test_full_machines.py::test_kill",
        "end_to_end/reads/test_full_machines.py::test_reads_that_wait_for_a_lock",
    ],
    "A replaced member serves nobody": ["end_to_end/members/test_replaced_members.py"],
    "An import applies each of the source's changes once": [
        "importing/follow/test_follower.py::test_generated"
    ],
    "An interrupted copy goes on, and ends with the source's rows": [
        "importing/copy/test_interruptions.py::test_generated"
    ],
    "After an import, applications behave as before": [
        "end_to_end/importing/test_import_behaviour.py::test_generated_source_behaves_as_before[79]"
    ],
    "A dump gives what the client mariadb gives": ["importing/test_dump_loader.py::test_generated"],
    "The proxy behaves like MariaDB": [
        "proxy/session/test_same_packets.py",
        "proxy/session/test_session.py",
        "proxy/execution/test_prepared.py",
        "proxy/state/test_character_sets_mariadb.py::test_collations_are_those_of_a_plain_server[utf8mb4_bin",
    ],
    "Reads see what their level promises": [
        "end_to_end/reads/test_transaction_reads.py::test_reads_and_writes_share",
        "end_to_end/reads/test_transaction_reads.py::test_snapshot_has",
        "end_to_end/reads/test_deferred_locks.py::test_statement_that",
        "end_to_end/reads/test_fresh_reads.py::test_read_sees",
        "proxy/backend/test_gates.py",
        "end_to_end/reads/test_locked_tables.py::test_long_report",
        "faults/test_visible_commits.py::test_commit_is_not_announced",
        "end_to_end/reads/test_locked_tables.py::test_read_that_was_routed",
        "end_to_end/reads/test_locked_tables.py::test_read_waits_for_a_lock_that_the_proxy",
        "proxy/rules/test_built_in_functions.py::test_each_listed",
        "proxy/execution/test_consistency_levels.py",
        "proxy/execution/test_sync_wait.py",
        "proxy/execution/test_read_only_transactions.py",
    ],
    "A diagnostic runs on the node that the client chooses": ["end_to_end/test_chosen_node.py::test_ch"],
    "A hardening option of MariaDB works or is named": ["end_to_end/test_hardening.py::test_every_proxy"],
    "Nothing leaks between accounts": [
        "proxy/login/test_accounts.py",
        "proxy/login/test_client_tls.py",
        "proxy/login/test_origin.py::test_header_that",
        "proxy/login/test_servers.py::test_login_that_moves",
        "proxy/session/test_session_isolation.py",
        "proxy/session/test_statement_list.py",
    ],
    "HTTP gives each caller only its right": ["network/test_http_rights.py"],
    "The audit trail has each refusal, and survives a clone": [
        "proxy/test_audit_trail.py::test_each_refusal_of_the_manual",
        "replication/recovery/test_clone_logs_mariadb.py::test_clone_keeps_the_recipients_logs",
    ],
    "A superuser cannot change a follower": ["proxy/session/test_superuser.py::test_reads_that_write"],
    "A clone under writers continues where it was copied": [
        "replication/recovery/test_clone_mariadb.py::test_fact_15"
    ],
    "A backup becomes a new cluster": ["end_to_end/backups/test_backup.py::test_backup_under_writers"],
    "A mistake is undone, and later changes stay": [
        "end_to_end/undo/test_undo_command.py::test_wrong_transaction"
    ],
    "HTTP reads and writes": [
        "api/test_writing_mariadb.py",
        "end_to_end/test_http_writes.py::test_every_type",
        "end_to_end/test_http_writes.py::test_same_key_is",
        "end_to_end/test_http_sessions.py::test_query_writes_on_no_node",
    ],
    "Outside replicas follow the log": ["end_to_end/outside/test_outside_replicas.py::test_program_reads"],
}
ESSENTIAL = tuple(f"tests/{entry}" for entries in PROMISES.values() for entry in entries)
