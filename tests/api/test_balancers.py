"""A node that stops waits for those who check it regularly, and for nobody else."""

import pytest

from wolfscale.api.balancers import Balancers


class Checked:
    """This node is checked at times that the test chooses, and then stops."""

    def __init__(self, *pauses: float, clients: int = 1, senders: str = "a") -> None:
        self.now = 0.0
        self.balancers = Balancers(lambda: self.now)
        self.balancers.note_clients(total=clients, connected=0)
        for pause in pauses:
            self.now += pause
            for sender in senders:
                self.balancers.note_check(sender, 200)
        self.balancers.note_stopping()


@pytest.mark.parametrize(("status", "checks"), [(404, 1), (503, 3)])
def test_each_balancer_is_waited_for_until_it_gives_the_node_up(status: int, checks: int) -> None:
    node = Checked(2, 2, senders="ab")
    balancers = node.balancers
    for sender in "ab" * checks:
        node.now += 1
        assert balancers.may_send_clients
        balancers.note_check(sender, status)
    assert not balancers.may_send_clients
    assert balancers.have_noticed


@pytest.mark.parametrize(
    "node",
    [Checked(), Checked(2), Checked(15, 15), Checked(2, 2, clients=0), Checked(*[2] * 40)],
    ids=["unchecked", "checked once", "monitored", "never used", "used long ago"],
)
def test_node_without_balancer_or_clients_does_not_wait(node: Checked) -> None:
    assert not node.balancers.may_send_clients


def test_script_that_has_polled_is_no_balancer() -> None:
    node = Checked(0, 8, 0.1, 0.1)
    node.now += 0.3
    assert not node.balancers.may_send_clients
    assert not node.balancers.have_noticed
