"""An exit remembers the members that are leaving across rings, until they join again."""

from aisexec.services.base.exit import Leavers


def test_member_is_leaving_until_it_joins_again():
    leavers = Leavers()
    leavers.note([2], {1: 4, 2: 4})
    assert leavers.staying([1, 2, 3], {1: 4, 2: 4, 3: 8}) == {1, 3}
    assert leavers.staying([1, 2], {1: 4}) == {1}, "a transitional configuration lacks it"
    assert leavers.staying([1, 2], {1: 4, 2: 12}) == {1, 2}
    leavers.note([2], {1: 4, 2: 12})
    assert leavers.staying([1, 2], {1: 4, 2: 12}) == {1}
