"""The bytes of every record version in both formats. Stored logs must stay readable.

`golden/records.txt` holds, for each class and version, a record with every field set and one with as little as
possible. `python -m tests.metadata.records.test_golden_records --rewrite` writes the file again; a difference in an
old line is a format that old logs do not have.
"""

import sys

from quorate.metadata.records import ControlRecord
from quorate.metadata.records.codec import decode_payload, encode_payload
from quorate.metadata.records.kafka_records import encode_control, encode_record
from tests import ROOT
from tests.metadata.records.examples import examples

GOLDEN = ROOT / "tests" / "metadata" / "golden" / "records.txt"


def text() -> str:
    blocks: list[str] = []
    for title, record in examples():
        lines = [title, f"  {record}", f"  cbor  {encode_payload([record]).hex()}"]
        if isinstance(record, ControlRecord):
            key, value = encode_control(record)
            lines.append(f"  kafka key {key.hex()} value {value.hex()}")
        else:
            lines.append(f"  kafka {encode_record(record).hex()}")
        blocks.append("\n".join(lines) + "\n")
    return "\n".join(blocks)


def test_every_record_version_encodes_to_its_golden_bytes() -> None:
    assert text() == GOLDEN.read_text()


def test_the_golden_bytes_decode_to_their_records() -> None:
    golden = [line.split()[1] for line in GOLDEN.read_text().splitlines() if line.startswith("  cbor")]
    read = [decode_payload(bytes.fromhex(line))[0] for line in golden]
    assert read == [record for _, record in examples()]


if __name__ == "__main__":
    if sys.argv[1:] != ["--rewrite"]:
        sys.exit("usage: python -m tests.metadata.records.test_golden_records --rewrite")
    GOLDEN.write_text(text())
