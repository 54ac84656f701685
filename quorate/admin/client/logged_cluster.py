"""Follows the metadata log for `ClusterReader`. The import is slow, and most clusters do not need it."""

from quorate.admin.client.live_image import replayed
from quorate.admin.client.session import Session
from quorate.cluster.live_log import LiveLog
from quorate.metadata.image.builder import ImageBuilder
from quorate.metadata.image.image import MetadataImage


class LoggedCluster:
    """The committed metadata. After `expire`, it fetches only what has been committed since."""

    def __init__(self, session: Session) -> None:
        self._session = session
        self._log, self._builder = LiveLog(session), ImageBuilder()
        self._image: MetadataImage | None = None

    def expire(self) -> None:
        self._image = None

    async def image(self) -> MetadataImage:
        """Raises as `LiveLog.next` and `ImageBuilder.add`."""
        if self._image is None:
            self._image = await replayed(self._log, self._builder)
            self._session.note_logged_brokers(self._image)
        return self._image
