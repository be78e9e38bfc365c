"""A node names the clients that still send a token of the previous secret."""

from wolfscale.api.previous_tokens import NAMED_SECONDS, PreviousTokens


def test_client_with_a_previous_token_is_named_for_an_hour_and_no_other():
    now = 0.0
    tokens = PreviousTokens(["old"], clock=lambda: now)
    tokens.note("old", "10.0.0.1")
    tokens.note("néw", "10.0.0.2")
    assert tokens.clients() == ["10.0.0.1"]
    now = NAMED_SECONDS
    assert tokens.clients() == []


def test_of_many_clients_the_most_recent_are_named():
    tokens = PreviousTokens(["old"])
    for number in range(100):
        tokens.note("old", "steady")
        tokens.note("old", f"10.0.0.{number}")
    assert {"steady", "10.0.0.99"} < set(tokens.clients())
    assert len(tokens.clients()) == 10
