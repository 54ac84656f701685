"""The image of former ISRs agrees with a plain dict, and with its own snapshot."""

import functools
import random
import uuid
from collections import Counter

from quorate.metadata.image.former_isrs import (
    FORGOTTEN,
    NO_FORMER_ISRS,
    FormerIsr,
    FormerIsrsImage,
    former_isr_records,
)

VALUES = [
    FORGOTTEN,
    FormerIsr(1, (1, 2, 3), (2, 3)),
    FormerIsr(1, (1, 2, 3), (3,)),
    FormerIsr(2, (2, 3), (3,)),
]


def written(image, entries):
    return functools.reduce(FormerIsrsImage.after, former_isr_records(entries), image)


def test_random_changes_keep_the_entries_and_the_counts_exact():
    rng = random.Random(1)
    image, latest = NO_FORMER_ISRS, {}
    for _ in range(20):
        topic_id = uuid.UUID(int=rng.randrange(3))
        changes = [(topic_id, rng.randrange(150), rng.choice(VALUES)) for _ in range(50)]
        image = written(image, changes)
        latest |= {(topic_id, index): former for _, index, former in changes}
        expected = sorted((*key, former) for key, former in latest.items() if former != FORGOTTEN)

        assert list(image) == sorted(image.unsorted()) == expected
        assert len(image) == len(expected)
        assert dict(image.pending_rejoins.items()) == Counter(
            (former.leader, follower, not former.has_rejoined_follower)
            for _, _, former in expected
            for follower in former.missing
        )
        assert written(NO_FORMER_ISRS, image) == image
    assert written(image, [(*key, FORGOTTEN) for key in latest]) == NO_FORMER_ISRS
