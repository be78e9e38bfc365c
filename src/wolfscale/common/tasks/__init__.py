"""This package has what the tasks of every package share: notification, restarts, threads and timers."""
