"""`GET /ids` issues snowflake ids, for clients that need a row's id before they write the row."""

import math
from typing import Annotated

from fastapi import APIRouter, Query
from pydantic import BaseModel

from wolfscale.api.problems import Problem, ProblemBody
from wolfscale.api.services import Services
from wolfscale.common.ids import MAX_COUNT, IdsUnavailable
from wolfscale.errors import WolfScaleError

Count = Annotated[int, Query(ge=1, le=MAX_COUNT, description="The number of ids.")]


class Ids(BaseModel):
    """This response holds new ids in ascending order.

    Attributes:
        ids: the ids as numbers, which JavaScript rounds because they are longer than 53 bits.
        strings: the same ids as strings of digits.
    """

    ids: list[int]
    strings: list[str]


def router(services: Services) -> APIRouter:
    """Return the route that issues snowflake ids."""
    routes = APIRouter(tags=["ids"])

    @routes.get(
        "/ids", responses={503: {"model": ProblemBody, "description": "This node cannot issue ids now."}}
    )
    async def ids(count: Count = 1) -> Ids:
        """Return `count` ids that no node of the cluster has issued before or will issue again."""
        await services.check_serving()
        taken = await take_ids(services, count)
        return Ids(ids=taken, strings=[str(id) for id in taken])

    return routes


async def take_ids(services: Services, count: int) -> list[int]:
    """Return `count` new ids from this node's id source.

    Raises:
        Problem: 503, the node cannot issue ids now.
    """
    try:
        if services.ids is None:
            raise IdsUnavailable("it is starting; try again")
        return await services.ids.take(count)
    except WolfScaleError as error:
        wait_ms = error.retry_ms if isinstance(error, IdsUnavailable) else 0
        seconds = max(1, math.ceil(wait_ms / 1000))
        raise Problem(503, "no_ids", str(error), headers={"Retry-After": str(seconds)}) from error
