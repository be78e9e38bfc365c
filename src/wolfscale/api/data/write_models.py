"""These models define the requests and the responses of `/write/*`."""

from enum import StrEnum
from typing import Annotated, Any, Literal

from pydantic import AfterValidator, BaseModel, ConfigDict, Field

from wolfscale.api.bodies import Body


def _text(text: str) -> str:
    """Reject a string with half a surrogate pair, which JSON allows but a server cannot be sent."""
    try:
        text.encode()
    except UnicodeEncodeError:
        raise ValueError("it is not valid Unicode: it has an unpaired surrogate") from None
    return text


Text = Annotated[str, AfterValidator(_text)]
Name = Annotated[Text, Field(min_length=1, max_length=64, pattern=r"^[^\x00]+$")]
Key = Annotated[str, Field(min_length=1, max_length=255, pattern=r"^[\x21-\x7e]+$")]
"""An `Idempotency-Key` consists of visible ASCII characters."""
MAX_WRITES = 1000
MAX_DDL_CHARACTERS = 1 << 16


class Integers(StrEnum):
    """A response holds integers as numbers or as strings; JavaScript's numbers are exact only up to 2^53."""

    NUMBER = "number"
    STRING = "string"


class Insert(Body):
    """An insert adds one row to a table."""

    table: Name = Field(description="The table's name, without its database.")
    database: Name | None = Field(
        default=None, description="The table's database. Default: the one of the node's configuration."
    )
    values: dict[str, Any] = Field(
        description="The row's values by column. Columns left out get their defaults; a BIGINT primary key "
        "without AUTO_INCREMENT gets a snowflake id."
    )


class Update(Body):
    """An update sets new values in one row."""

    table: Name = Field(description="The table's name, without its database.")
    database: Name | None = Field(default=None, description="The table's database.")
    set: dict[str, Any] = Field(min_length=1, description="The new values by column.")
    where_key: dict[str, Any] = Field(
        min_length=1, description="The row's whole primary key, or a whole unique key, by column."
    )


class Delete(Body):
    """A delete removes one row from a table."""

    table: Name = Field(description="The table's name, without its database.")
    database: Name | None = Field(default=None, description="The table's database.")
    where_key: dict[str, Any] = Field(
        min_length=1, description="The row's whole primary key, or a whole unique key, by column."
    )


class _WithAnswer(Body):
    integers: Integers = Field(
        default=Integers.NUMBER, description="How a new row's id is written in the response."
    )


class InsertRequest(Insert, _WithAnswer):
    """A request to `/write/insert` adds one row to a table."""

    model_config = ConfigDict(
        json_schema_extra={
            "examples": [{"table": "users", "values": {"name": "Alice", "email": "alice@example.com"}}]
        }
    )


class UpdateRequest(Update):
    """A request to `/write/update` sets new values in one row."""

    model_config = ConfigDict(
        json_schema_extra={
            "examples": [{"table": "users", "set": {"email": "a@example.com"}, "where_key": {"id": 1}}]
        }
    )


class DeleteRequest(Delete):
    """A request to `/write/delete` removes one row from a table."""

    model_config = ConfigDict(json_schema_extra={"examples": [{"table": "users", "where_key": {"id": 1}}]})


class BatchInsert(Insert):
    """This write of a batch inserts one row."""

    kind: Literal["insert"]


class BatchUpdate(Update):
    """This write of a batch updates one row."""

    kind: Literal["update"]


class BatchDelete(Delete):
    """This write of a batch deletes one row."""

    kind: Literal["delete"]


BatchWrite = Annotated[BatchInsert | BatchUpdate | BatchDelete, Field(discriminator="kind")]


class BatchRequest(_WithAnswer):
    """A request to `/write/batch` holds several writes, of which all are executed or none."""

    writes: list[BatchWrite] = Field(
        min_length=1,
        max_length=MAX_WRITES,
        description="Carried out in this order, in one transaction.",
    )


class DdlRequest(Body):
    """A request to `/write/ddl` holds one DDL statement."""

    ddl: Text = Field(
        min_length=1,
        max_length=MAX_DDL_CHARACTERS,
        description="One CREATE, ALTER, DROP, RENAME or TRUNCATE statement.",
        examples=["CREATE TABLE notes (id BIGINT PRIMARY KEY, text TEXT)"],
    )
    database: Name | None = Field(
        default=None, description="The database of names without one. Default: the configuration's."
    )


class RowResult(BaseModel):
    """This result describes the effect of one write.

    Attributes:
        affected_rows: rows inserted, deleted or really changed.
        matched_rows: for an update, the number of rows that the key found.
        id: for an insert, the new row's id: the snowflake or AUTO_INCREMENT value given to it, or the value
            sent for a primary key of one integer.
    """

    affected_rows: int
    matched_rows: int | None = None
    id: int | str | None = None


class WriteAnswer(RowResult):
    """This response describes the effect of a single write.

    Attributes:
        gtid: the transaction's GTID, to be given as `after` to a query that must see the write; None if
            nothing was written.
    """

    gtid: str | None


class BatchAnswer(BaseModel):
    """The response to a batch has one result for each write, and a `gtid` as in `WriteAnswer`."""

    results: list[RowResult]
    gtid: str | None


class DdlAnswer(BaseModel):
    """The response to a DDL statement has its affected rows, and a `gtid` as in `WriteAnswer`."""

    affected_rows: int
    gtid: str | None
