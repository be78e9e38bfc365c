"""`GET /ids` over a real socket."""

import pytest

from tests.api.api_serving import HttpResponse, Source, exchange, serving
from wolfscale.api.services import Services
from wolfscale.common.ids import MAX_COUNT, IdsUnavailable

FIRST = 117_000_000_000_000_001


class Ids:
    """Counts up from a number that JavaScript would round."""

    def __init__(self) -> None:
        self.next = FIRST
        self.failure: IdsUnavailable | None = None

    async def take(self, count: int) -> list[int]:
        if self.failure is not None:
            raise self.failure
        taken = list(range(self.next, self.next + count))
        self.next += count
        return taken


async def get(path: str, ids: Ids | None) -> HttpResponse:
    async with serving(services=Services(status=Source(), ids=ids)) as port:
        return await exchange(port, "GET", path)


async def test_ids_without_a_count_is_one() -> None:
    response = await get("/ids", Ids())
    assert response.status == 200
    assert response.json == {"ids": [FIRST], "strings": [str(FIRST)]}
    assert response.headers["cache-control"] == "no-store", "a cache would give ids twice"


async def test_ids_as_many_as_asked_for_come_as_numbers_and_as_strings() -> None:
    response = await get(f"/ids?count={MAX_COUNT}", Ids())
    assert response.json["ids"] == list(range(FIRST, FIRST + MAX_COUNT))
    assert response.json["strings"] == [str(id) for id in response.json["ids"]]


@pytest.mark.parametrize("count", ["0", "-1", str(MAX_COUNT + 1), "many", "1.5", ""])
async def test_ids_count_out_of_bounds_is_refused_with_its_name(count: str) -> None:
    response = await get(f"/ids?count={count}", Ids())
    assert response.status == 422
    assert response.json["field"] == "count"


async def test_ids_that_are_not_given_now_are_a_503_that_says_why_and_when() -> None:
    ids = Ids()
    ids.failure = IdsUnavailable("the clock is wrong", retry_ms=61_500)
    response = await get("/ids", ids)
    assert response.status == 503
    assert response.json["error"] == "no_ids"
    assert "the clock is wrong" in response.json["message"]
    assert response.headers["retry-after"] == "62"


async def test_ids_of_a_node_that_has_none_yet_are_a_503() -> None:
    response = await get("/ids", None)
    assert response.status == 503
    assert response.headers["retry-after"] == "1"
