"""The settings of a session: what a new connection must be told, and what routing goes by.

| module | what it has |
|---|---|
| `settings_journal` | `SettingsJournal`: the SETs to repeat on a new connection |
| `tracking` | `SettingsTracker` keeps it true after each statement |
| `dialect` | what its variables mean for how its text is read |
| `routing` | `RoutingFacts`, and where a statement runs by them (pure) |
| `reuse` | after which statements a connection may be pooled (pure) |
| `temporary_tables`, `named_objects` | what lives on the leader by a name (pure) |
| `user_variables`, `user_variable_values` | user variables, and their values as literals (pure) |
"""
