"""These models define the request and the response of `/query`."""

from enum import StrEnum
from typing import Annotated, Any

from pydantic import BaseModel, ConfigDict, Field, WithJsonSchema

from wolfscale.api.bodies import Body
from wolfscale.api.data.write_models import Integers, Name, Text

DEFAULT_ROWS = 1000
MAX_ROWS = 10_000
DEFAULT_TIMEOUT_MS = 10_000
MAX_TIMEOUT_MS = 60_000
MAX_SQL_CHARACTERS = 1 << 16
"""The length of a query is limited since a session keeps its recent queries prepared."""
MAX_PARAMETERS = 10_000
MAX_RESULT_BYTES = 4 << 20
MAX_RESULT_VALUES = 200_000
GTID_PATTERN = r"^[0-9]{1,10}-[0-9]{1,10}-[0-9]{1,19}$"


class ReadConsistency(StrEnum):
    """The consistency level determines which writes a query must see."""

    EVENTUAL = "eventual"
    """The query runs at once and sees whatever this node's MariaDB has applied."""
    SESSION = "session"
    """The query sees at least the write whose GTID is given as `after`."""
    NODE = "node"
    """The query sees every write that was acknowledged through the same node."""
    CLUSTER = "cluster"
    """The query sees every write that was acknowledged to any client, through any node."""
    STRONG = "strong"
    """The query sees everything that was committed when it began, which a majority confirms first."""
    LEADER = "leader"
    """The query runs on the leader's MariaDB."""


class RowForm(StrEnum):
    """A response holds its rows either as objects or as arrays."""

    OBJECTS = "objects"
    ARRAYS = "arrays"


# A parameter is validated when it is bound, so that the error names it; this schema only documents it.
Parameter = Annotated[
    Any,
    WithJsonSchema(
        {
            "anyOf": [
                {"type": ["null", "boolean", "number", "string"]},
                {
                    "type": "object",
                    "properties": {"base64": {"type": "string", "contentEncoding": "base64"}},
                    "required": ["base64"],
                    "additionalProperties": False,
                },
            ]
        }
    ),
]


class QueryRequest(Body):
    """A request to `/query` holds one read-only statement, its parameters and its limits."""

    model_config = ConfigDict(
        json_schema_extra={
            "examples": [
                {
                    "sql": "SELECT * FROM users WHERE email = :email",
                    "parameters": {"email": "alice@example.com"},
                }
            ]
        },
    )

    sql: Text = Field(
        min_length=1,
        max_length=MAX_SQL_CHARACTERS,
        description="One SELECT, WITH, VALUES, SHOW, DESCRIBE or EXPLAIN statement.",
    )
    parameters: (
        Annotated[list[Parameter], Field(max_length=MAX_PARAMETERS)]
        | Annotated[dict[str, Parameter], Field(max_length=MAX_PARAMETERS)]
    ) = Field(
        default_factory=list,
        description="Values: a list for the `?` of the statement, or an object for its `:name`. Bytes are "
        'written as {"base64": "..."}.',
    )
    database: Name | None = Field(
        default=None, description="The database of names without one. Default: the configuration's."
    )
    consistency: ReadConsistency | None = Field(
        default=None, description="Default: `session` where `after` is given, else `strong`."
    )
    after: Annotated[str, Field(pattern=GTID_PATTERN)] | None = Field(
        default=None, description="The GTID of a write that the query must see."
    )
    max_rows: int = Field(
        default=DEFAULT_ROWS, ge=1, le=MAX_ROWS, description="The most rows that the response may have."
    )
    timeout_ms: int = Field(
        default=DEFAULT_TIMEOUT_MS,
        ge=1,
        le=MAX_TIMEOUT_MS,
        description="How long the server may take, in milliseconds.",
    )
    rows: RowForm = Field(default=RowForm.OBJECTS, description="The form of each row in the response.")
    integers: Integers = Field(
        default=Integers.NUMBER, description="How integers are written in the response."
    )


class ColumnBody(BaseModel):
    """This object describes one column of a query's result.

    Attributes:
        name: the column's name or alias.
        type: the column's type, e.g. `bigint unsigned`.
        encoding: the JSON form of the column's values: `integer`, `integer in a string`, `number`, `decimal`
            (in a string), `text`, `base64`, `date`, `datetime`, `timestamp` (UTC), `time`, `json` or `null`.
    """

    name: str
    type: str
    encoding: str


class QueryAnswer(BaseModel):
    """This response holds the result of a query.

    Attributes:
        columns: the result's columns, in order.
        rows: the rows, each as an object by column name or as an array.
        row_count: the number of rows returned.
        truncated: true if there were more rows than `max_rows`, or than fit into a response.
        source: `replica` if the responding node's own MariaDB ran the query, else `leader`.
    """

    columns: list[ColumnBody]
    rows: list[Any]
    row_count: int
    truncated: bool
    source: str
