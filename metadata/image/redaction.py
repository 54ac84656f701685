"""Redacts the secrets of a metadata image, for code that prints images."""

import attrs

from quorate.metadata.image.delta import MetadataDelta
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.image.writer import records_without_topics
from quorate.metadata.records.redaction import Placeholder, redacted, without_secrets


def image_without_secrets(image: MetadataImage, placeholder: Placeholder = redacted) -> MetadataImage:
    """Returns the image with a placeholder for each secret.

    Only records declare secrets, so the image is written as records and replayed. The topics are shared instead: they
    may have millions of records, and none of those has a secret.
    """
    delta = MetadataDelta(MetadataImage.EMPTY)
    delta.replay_all(without_secrets(record, placeholder) for record in records_without_topics(image))
    return attrs.evolve(delta.apply(image.provenance), topics=image.topics)
