"""When a proxy counts as cut off from its cluster."""

import pytest

from wolfscale.proxy.cluster.isolation import Contact, Isolation


@pytest.mark.parametrize("contact", [Contact.MINORITY, Contact.MAJORITY, Contact.LEADER_HEARD])
def test_proxy_without_a_leader_in_reach_is_cut_off_after_the_wait(contact: Contact) -> None:
    isolation = Isolation(15)
    assert not isolation.note(Contact.LEADER, 0)
    assert [isolation.note(contact, now) for now in (100, 114, 115, 500)] == [False, False, True, True]
    assert not isolation.note(Contact.LEADER, 500)


def test_wait_goes_on_while_the_contact_gets_worse_and_begins_anew_when_it_improves() -> None:
    isolation = Isolation(15)
    assert not isolation.note(Contact.MAJORITY, 0)
    assert not isolation.note(Contact.MINORITY, 6)
    assert isolation.note(Contact.MINORITY, 15)
    assert not isolation.note(Contact.MAJORITY, 100)
    assert not isolation.note(Contact.LEADER_HEARD, 110)
    assert not isolation.note(Contact.LEADER_HEARD, 124)
    assert isolation.note(Contact.LEADER_HEARD, 125)


def test_proxy_that_never_waits_is_not_cut_off_while_it_has_a_leader() -> None:
    assert not Isolation(0).note(Contact.LEADER, 1)
