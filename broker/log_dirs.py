"""Builds a lightweight broker's DescribeLogDirs response, which lists no replicas because the broker stores no topic
data (shell: it reads the disk's size).
"""

import pathlib
import shutil

from quorate.metadata.errors import ErrorCode, RequestRejected
from quorate.metadata.protocol import log_dirs


def describe_log_dirs(directory: pathlib.Path | None) -> log_dirs.DescribeLogDirsResponse:
    """The broker's directory, if it has one, without replicas. Kafka's kafka-reassign-partitions needs this response.

    Raises:
        RequestRejected: KAFKA_STORAGE_ERROR; the disk's size cannot be read.
    """
    if directory is None:
        return log_dirs.DescribeLogDirsResponse()
    path = directory.absolute()
    try:
        disk = shutil.disk_usage(path)
    except OSError as error:
        raise RequestRejected(ErrorCode.kafka_storage_error, f"{path}: {error.strerror}") from error
    log_dir = log_dirs.DescribeLogDirsResult(
        log_dir=str(path), total_bytes=disk.total, usable_bytes=disk.free
    )
    return log_dirs.DescribeLogDirsResponse(results=(log_dir,))
