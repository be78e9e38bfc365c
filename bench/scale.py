"""This module holds the durations and sizes that decide how long a run takes."""

from dataclasses import dataclass


@dataclass(frozen=True, slots=True, kw_only=True)
class Scale:
    """A scale says how long and how often the benchmarks measure.

    Attributes:
        rounds: Each figure is the median of this many measurements.
        seconds: One run of sysbench takes this long.
        capacity_rounds: The capacity takes this many rounds of each workload.
        warm_up_seconds: The clients work for this long before each turn of the capacity's benchmark.
        turn_seconds: Each system is measured for this long in such a round.
        paced_rounds: The times of requests at a moderate rate come from this many rounds.
        paced_seconds: Each system is measured for this long in such a round.
        overload_rounds: Each system is overloaded this many times.
        overload_seconds: An overloaded system is measured for this long.
        slow_disk_seconds: One run of sysbench on a slowed disk takes this long.
        shape_seconds: Statements of one shape are sent through the follower for this long in a round.
        tenants_per_round: Each round reads this many tables that were not read before.
        driver_transactions: Each driver runs this many transactions.
        dump_rows: The dump has this many rows.
        schema_tables: The schema file creates this many tables.
        small_tables: Each system has this many small tables while its features are timed.
        recovered_seconds: An outage is over when writes have been acknowledged for this long.
        backlog_seconds: One thread needs at least this long to apply a backlog.
        backlog_divisor: The first part of each backlog is divided by this number.
        delayed_tries: A count of round trips comes from the fastest of this many tries.
        logins: This many clients connect one after another in a round.
        sessions: This many sessions are open at once.
    """

    rounds: int
    seconds: int
    capacity_rounds: int
    warm_up_seconds: float
    turn_seconds: float
    paced_rounds: int
    paced_seconds: float
    overload_rounds: int
    overload_seconds: float
    slow_disk_seconds: int
    shape_seconds: float
    tenants_per_round: int
    driver_transactions: int
    dump_rows: int
    schema_tables: int
    small_tables: int
    recovered_seconds: float
    backlog_seconds: float
    backlog_divisor: int
    delayed_tries: int
    logins: int
    sessions: int


FULL = Scale(
    rounds=3,
    seconds=2,
    capacity_rounds=4,
    warm_up_seconds=0.8,
    turn_seconds=2,
    paced_rounds=4,
    paced_seconds=3,
    overload_rounds=2,
    overload_seconds=7,
    slow_disk_seconds=1,
    shape_seconds=0.4,
    tenants_per_round=100,
    driver_transactions=300,
    dump_rows=100_000,
    schema_tables=20,
    small_tables=2000,
    recovered_seconds=3,
    backlog_seconds=6,
    backlog_divisor=1,
    delayed_tries=5,
    logins=100,
    sessions=10_000,
)
"""A whole run at this scale must stay under 30 minutes on two idle cores."""

QUICK = Scale(
    rounds=1,
    seconds=1,
    capacity_rounds=1,
    warm_up_seconds=0.2,
    turn_seconds=0.4,
    paced_rounds=1,
    paced_seconds=1,
    overload_rounds=1,
    overload_seconds=0.5,
    slow_disk_seconds=1,
    shape_seconds=0.1,
    tenants_per_round=10,
    driver_transactions=100,
    dump_rows=1000,
    schema_tables=2,
    small_tables=10,
    recovered_seconds=1,
    backlog_seconds=0.3,
    backlog_divisor=50,
    delayed_tries=2,
    logins=5,
    sessions=100,
)
