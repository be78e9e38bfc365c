"""Rules for statements: what each is, and what it may do in a cluster (pure).

| module | what it has |
|---|---|
| `classifier`, `digest` | `Classifier`: a cache of what is known of texts, by their digests |
| `judge`, `statement` | on a miss: from a text's tokens to a `Statement` |
| `definitions` | what CREATE, ALTER and DROP leave behind |
| `queries` | which queries are plain reads |
| `earlier` | what a statement asks about earlier ones, and leaves of their answers |
| `replica_safe` | the functions, variables and tables that are the same on every node |
| `refusals`, `global_variables` | what is refused for every account; which SET GLOBAL is |
| `table_definitions`, `table_engines` | CREATE TABLE whose log means another table elsewhere |
| `table_changes` | ALTER TABLE that each server would fill with values of its own |
| `versioned_cascades` | foreign keys that change rows of tables with system versioning |
| `long_text` | has long texts shortened, piece by piece, and then judged like short ones |
| `summary` | what a text is by its first words, for those who do not relay it |
"""
