"""Stencils write what their teacher writes, with bounded work and memory. Snapshots are held to the general encoder."""

import uuid

import attrs
import pytest

from quorate.metadata.errors import InvariantViolated
from quorate.metadata.image import byte_templates
from quorate.metadata.image.byte_templates import RowTemplates, topic_template
from quorate.metadata.image.gathering import MAX_GATHERED_PAGE_SIZE, gathered
from quorate.metadata.image.kafka_runs import kafka_value
from quorate.metadata.image.table import Page
from quorate.metadata.image.writer import packed_snapshot_records, snapshot_records
from quorate.metadata.records.batching import SNAPSHOT_BATCH
from quorate.metadata.records.kafka_format import seal_entries
from quorate.metadata.records.kafka_records import encode_entries
from quorate.server.kafka_brokers.snapshots import snapshot_in_kafka_format
from tests.metadata.image.format_2 import in_format_2
from tests.metadata.image.odd_clusters import odd_cluster
from tests.metadata.image.snapshots import LEVEL, snapshot, topic
from tests.metadata.records.building import image_of


def plainly_in_kafkas_form(image):
    header, *data, _ = snapshot(snapshot_records(image))
    batches = [[]]
    for value in [kafka_value(record) for batch in data for record in batch.records()]:
        if not SNAPSHOT_BATCH.admits(len(batches[-1]) + 1, sum(map(len, batches[-1])) + len(value)):
            batches.append([])
        batches[-1].append(value)
    offset = header.end_offset
    for values in batches:
        yield seal_entries(attrs.evolve(data[0], base_offset=offset), len(values), encode_entries(0, values))
        offset += len(values)


@pytest.mark.sampled(4)
@pytest.mark.parametrize("metadata_version", [14, 21, 25], ids=["v0", "v1", "v2"])
@pytest.mark.parametrize("seed", range(8))
def test_a_converted_snapshot_has_the_bytes_of_the_general_encoder(seed, metadata_version):
    image = odd_cluster(seed, metadata_version)
    write = in_format_2 if seed < 2 else packed_snapshot_records
    packed = snapshot(write(image, 4_000 if seed % 2 else 100_000))

    assert [*snapshot_in_kafka_format(packed)][1:-1] == [*plainly_in_kafkas_form(image)]


def healthy_page(rows):
    key = uuid.UUID(int=7).bytes
    return Page.of(
        {key: [(3, 2, n, key, (1,), (1,), (), (), 1, 0, 0, 0, (key,), (), ()) for n in range(rows)]}
    )


class Teacher:
    """A format of a row's kind and index, which counts how it is asked."""

    def __init__(self):
        self.stencils = RowTemplates(has_directories=False)
        self.encoded = self.taught = 0

    def write(self, kinds):
        def encode(page, slot):
            self.encoded += 1
            return b"%d" % kinds[slot] + page.indexes[slot].to_bytes(4)

        def encode_sample(page, kind):
            self.taught += 1
            return b"%d" % kind + page.indexes[0].to_bytes(4)

        return self.stencils.write(healthy_page(len(kinds)), kinds, encode, encode_sample)


def test_only_rare_rows_go_to_the_encoder_and_only_when_they_are_taken():
    teacher, kinds = Teacher(), [1] * 100 + [2] * 15

    rows = teacher.write(kinds)

    assert (teacher.taught, teacher.encoded) == (2, 0)
    assert [*rows] == [b"%d" % kind + index.to_bytes(4) for index, kind in enumerate(kinds)]
    assert teacher.encoded == 15


def test_a_page_teaches_few_stencils_and_the_next_one_goes_on():
    teacher = Teacher()
    for pages in 1, 2:
        teacher.write([*range(50)] * 16)
        assert teacher.taught == 2 * pages * byte_templates.MAX_TEMPLATES_PER_PAGE


def test_too_many_kinds_are_forgotten():
    teacher = Teacher()
    for kinds in [-1] * 16, [*range(byte_templates.MAX_KINDS)], [-2], [-1] * 16:
        teacher.write(kinds)

    assert teacher.taught == 4


def test_an_encoder_that_does_more_than_copy_is_noticed():
    def doubled(page, _):
        return (2 * page.indexes[0]).to_bytes(4)

    with pytest.raises(InvariantViolated, match="computes"):
        RowTemplates(has_directories=False).write(healthy_page(16), [0] * 16, doubled, doubled)
    with pytest.raises(InvariantViolated, match="does not follow"):
        topic_template(3, lambda name, key, rows: key + name.encode() + rows)


def test_gathered_pages_are_bounded_and_have_the_rows_in_the_wanted_order():
    wide = dict.fromkeys(range(30), 200) | {40: 3_000}
    topics = image_of([LEVEL, *topic(2, dict.fromkeys(range(900), 3)), *topic(1, wide)]).topics

    pages = [*gathered(topics.table, [one.rows for one in topics])]

    assert [page.flat(slot) for page in pages for slot in range(len(page.patterns))] == [
        page.flat(slot) for one in topics for page, begin, end in one.spans() for slot in range(begin, end)
    ]
    sizes = [len(page.patterns) + len(page.directories) for page in pages]
    assert [size for size in sizes if size > MAX_GATHERED_PAGE_SIZE] == [3_001]
