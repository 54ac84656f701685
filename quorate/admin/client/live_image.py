"""Fetches a running cluster's committed metadata log from the quorum leader, and replays it into a metadata image."""

from quorate.admin.client.session import Session
from quorate.cluster.live_log import LiveLog
from quorate.cluster.loaded_snapshot import LoadedSnapshot
from quorate.metadata.image.builder import ImageBuilder
from quorate.metadata.image.image import MetadataImage


async def committed_image(session: Session) -> MetadataImage:
    """The metadata at the leader's high watermark. Raises as `LiveLog.next`."""
    image = await replayed(LiveLog(session))
    session.note_logged_brokers(image)
    return image


async def replayed(log: LiveLog, builder: ImageBuilder | None = None) -> MetadataImage:
    """Reads the log up to the high watermark, and returns the metadata there. `builder` has what was read before."""
    builder = builder or ImageBuilder()
    while (piece := await log.next(wait=False)) is not None:
        if isinstance(piece, LoadedSnapshot):
            builder.load_snapshot(piece.id, piece.batches)
        else:
            builder.add(piece)
    return builder.image()
