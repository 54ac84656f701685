"""New ids are drawn without making their text, and are those that the text would allow."""

import random
import uuid

from quorate.metadata.ids import random_uuid, uuid_to_text


def test_random_uuid_skips_exactly_the_ids_whose_text_begins_with_a_dash() -> None:
    rng, plain_rng = random.Random(1), random.Random(1)
    drawn = [uuid.UUID(int=plain_rng.getrandbits(128)) for _ in range(2_000)]
    allowed = [one for one in drawn if not uuid_to_text(one).startswith("-")]

    assert len(allowed) < len(drawn)
    assert [random_uuid(rng) for _ in allowed] == allowed
