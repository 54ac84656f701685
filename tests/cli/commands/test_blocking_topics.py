"""The line of `cluster ok-to-stop` that names the blocking topics."""

from quorate.cli.commands.cluster.ok_to_stop import blocking_text


def test_a_hundred_blocking_topics_are_named_and_the_others_counted():
    names = [f"t{number:05}" for number in range(20_000)]
    assert blocking_text(names[:100]) == f"blocking topics: {','.join(names[:100])}"
    assert blocking_text(names[::-1]) == f"{blocking_text(names[:100])} and 19,900 more, which --json lists"
