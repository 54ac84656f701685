"""A read that skips the queue gives its client what it would have got through the queue, and at the same moment."""

from unittest.mock import patch

import attrs
import pytest
from kazoo.protocol import serialization as kazoo

from quorate.ensemble.connection.request_queue import RequestQueue
from quorate.ensemble.connections import Connections
from quorate.ensemble.settings import MemberSettings
from tests.ensemble.memory_rig import TIMEOUT_MS, MemoryRig
from tests.rigs.zookeeper_requests import PING, create, multi, set_data

READ = kazoo.GetData("/a", True)
LISTING = kazoo.GetChildren("/", True)


class Observed:
    """Notes what the client has got after each of its requests."""

    def __init__(self, settings=None):
        self.rig = MemoryRig(settings)
        self.client = self.rig.client
        self.writer = self.rig.connect()
        self.writer.request(create("/a"))
        self.got = []

    def send(self, *requests):
        for request in requests:
            self.client.send(request)
            self.got.append(self.client.replies())

    def result(self):
        self.rig.host.run()
        counters = [attrs.astuple(one.traffic) for one in (self.rig.member, self.client.connection)]
        steps = self.rig.member.connections.serving.share.steps
        return self.got, self.client.replies(), counters, steps, self.rig.member.next_deadline()


def reads_of_each_kind():
    seen = Observed()
    seen.send(READ, READ, LISTING, LISTING, kazoo.Exists("/b", True), kazoo.GetACL("/a"), PING, READ)
    seen.writer.ask(set_data("/a"), create("/b"))
    return seen.result()


def a_first_read_whose_touch_is_not_planned():
    seen = Observed()
    seen.rig.wait(TIMEOUT_MS // 3 + 100)  # The lease is about to end, so the touch is due at once.
    with patch.object(seen.rig.host, "turn_later") as turn_later:
        seen.send(READ)
    return seen.result(), turn_later.call_count


def reads_behind_a_write():
    seen = Observed()
    seen.send(READ, set_data("/a", b"own"), READ, READ)
    return seen.result()


def reads_while_writes_are_applied():
    """The long multi takes several steps. Events of the short writes wait in the outbox between two steps."""
    seen = Observed()
    seen.send(READ, READ)
    long_multi = multi([set_data("/a", b"%d" % number) for number in range(2000)])
    seen.writer.send(*[set_data("/a", b"%d" % number) for number in range(100)], long_multi)
    for _ in seen.rig.host.steps():
        seen.send(READ)
    return seen.result()


def reads_during_a_long_multi_without_watches():
    seen = Observed()
    seen.send(PING)
    seen.writer.send(multi([set_data("/a", b"%d" % number) for number in range(2000)]))
    for _ in seen.rig.host.steps():
        seen.send(kazoo.GetData("/a", None))
    return seen.result()


def a_read_behind_the_backlog_of_another_client():
    seen = Observed()
    seen.send(READ)
    seen.writer.send(*[kazoo.GetACL("/a")] * 900)
    seen.send(READ)
    return seen.result()


def a_read_during_the_long_turn_of_another_client():
    seen = Observed()
    seen.send(READ)
    seen.writer.send(multi([set_data("/a")] * 8000))
    seen.send(READ)
    return seen.result()


def reads_that_use_up_their_share():
    seen = Observed()
    seen.rig.host.high_watermark += 1
    seen.send(*[READ] * 100)
    return seen.result()


def a_read_after_the_lease():
    seen = Observed()
    seen.send(READ)
    seen.rig.host.time_ms += TIMEOUT_MS // 2
    seen.send(READ)
    return seen.result()


def a_read_of_a_client_that_takes_no_responses():
    seen = Observed()
    seen.send(READ)
    seen.client.link.is_congested = True
    seen.send(READ)
    return seen.result()


def a_read_without_the_required_login():
    seen = Observed(MemberSettings(required_schemes=frozenset({"digest"})))
    seen.client.send()  # A part of a request is a sign of life, and plans a touch.
    seen.send(READ)
    return seen.result()


@pytest.mark.parametrize(
    "story",
    [
        reads_of_each_kind,
        a_first_read_whose_touch_is_not_planned,
        reads_behind_a_write,
        reads_while_writes_are_applied,
        reads_during_a_long_multi_without_watches,
        a_read_behind_the_backlog_of_another_client,
        a_read_during_the_long_turn_of_another_client,
        reads_that_use_up_their_share,
        a_read_after_the_lease,
        a_read_of_a_client_that_takes_no_responses,
        a_read_without_the_required_login,
    ],
)
def test_a_client_cannot_tell_whether_its_read_has_skipped_the_queue(story):
    with patch.object(Connections, "answer_at_once", return_value=False):
        through_the_queue = story()

    assert story() == through_the_queue


@pytest.mark.parametrize(("paths", "is_heavy"), [(("/a", "/large"), True), (("/large", "/a"), False)])
def test_the_last_response_decides_whether_the_next_turn_counts_as_heavy(paths, is_heavy):
    """Otherwise a light client would wait for all readers of large znodes, or among them."""
    seen = Observed()
    seen.writer.ask(create("/large"), set_data("/large", bytes(100_000)))

    seen.send(*[kazoo.GetData(path, None) for path in paths])

    assert seen.client.connection.had_long_turn is is_heavy


def test_a_read_at_an_idle_member_is_not_queued():
    seen = Observed()
    seen.send(READ)

    with patch.object(RequestQueue, "add", side_effect=AssertionError):
        seen.send(READ)

    assert seen.got[1] == seen.got[0] != []
