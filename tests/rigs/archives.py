"""Unpacks the directories that Kafka, ZooKeeper and earlier releases wrote."""

import functools
import io
import os
import pathlib
import tarfile


def unpack(archive: pathlib.Path, into: pathlib.Path) -> None:
    """Extracts an archive of `artefacts/`."""
    trimmed, sizes = _without_trailing_zeros(archive)
    with tarfile.open(fileobj=io.BytesIO(trimmed)) as opened:
        opened.extractall(into)
    for member, size in sizes.items():
        os.truncate(into / member.name, size)
        os.utime(into / member.name, (member.mtime, member.mtime))


@functools.cache
def _without_trailing_zeros(archive: pathlib.Path) -> tuple[bytes, dict[tarfile.TarInfo, int]]:
    """An uncompressed archive, and the real size of each shortened file. Logs are mostly preallocated space."""
    trimmed, sizes, zeros = io.BytesIO(), {}, bytes(1 << 16)
    with tarfile.open(archive) as source, tarfile.open(fileobj=trimmed, mode="w") as target:
        for member in source:
            pieces = []
            if member.isfile():
                read = functools.partial(source.extractfile(member).read, len(zeros))
                pieces = [zeros if piece == zeros else piece for piece in iter(read, b"")]
                member.type, member.pax_headers = tarfile.REGTYPE, {}
            while pieces and zeros.startswith(pieces[-1]):
                sizes.setdefault(member, member.size)
                member.size -= len(pieces.pop())
            target.addfile(member, io.BytesIO(b"".join(pieces)))
    return trimmed.getvalue(), sizes
