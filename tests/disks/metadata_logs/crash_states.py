"""Records what a kill or a power failure would leave of a directory tree, after each file operation of an action."""

import contextlib
import os
import pathlib
import shutil
import stat
from collections.abc import Callable, Iterator
from unittest import mock

Tree = dict[str, tuple[bytes, int] | None]
"""Each file's leading bytes and size, or None for a directory, by relative path."""

_CHANGES = ("open", "mkdir", "rmdir", "unlink", "replace", "rename", "pwritev", "pwrite", "ftruncate")
_FLUSHES = ("fsync", "fdatasync")
_MAX_BYTES = 128 * 1024  # the rest of a file is preallocated


def _content(fd: int) -> tuple[bytes, int]:
    return os.pread(fd, _MAX_BYTES, 0), os.fstat(fd).st_size


class _Disk:
    def __init__(self, root: pathlib.Path, stack: contextlib.ExitStack) -> None:
        self._root, self._stack, self._open = root, stack, os.open
        self._fds: dict[int, int] = {}
        """They stay open, so that no inode number is reused."""
        self._cached: dict = {}
        self._root_inode = self._scan(root)
        self._flushed = dict(self._cached)

    def _scan(self, path: pathlib.Path) -> int:
        stats = path.stat()
        inode = stats.st_ino
        if inode not in self._fds:
            self._fds[inode] = self._open(path, os.O_RDONLY)
            self._stack.callback(os.close, self._fds[inode])
        if stat.S_ISDIR(stats.st_mode):
            self._cached[inode] = {child.name: self._scan(child) for child in sorted(path.iterdir())}
        elif (content := _content(self._fds[inode])) != self._cached.get(inode):
            self._cached[inode] = content
        return inode

    def update(self, flushed_fd: int | None) -> None:
        self._scan(self._root)
        if flushed_fd is not None:
            inode = os.fstat(flushed_fd).st_ino
            self._flushed[inode] = self._cached[inode]

    def tree(self, is_lost: Callable[[str, bool], bool]) -> Tree:
        """`is_lost(path, is_directory)` chooses where unflushed changes are lost."""

        def walk(inode: int, path: str) -> Iterator:
            content = self._cached[inode]
            is_directory = isinstance(content, dict)
            if is_lost(path, is_directory):
                content = self._flushed.get(inode, {} if is_directory else (b"", 0))
            yield path, None if is_directory else content
            for name in content if is_directory else ():
                yield from walk(content[name], os.path.join(path, name))

        return dict(walk(self._root_inode, ""))


def read_tree(root: pathlib.Path) -> Tree:
    with contextlib.ExitStack() as stack:
        return _Disk(root, stack).tree(lambda *_: False)


def restore(root: pathlib.Path, tree: Tree) -> None:
    shutil.rmtree(root)
    for name, content in tree.items():
        if content is None:
            (root / name).mkdir()
        else:
            (root / name).write_bytes(content[0])
            os.truncate(root / name, content[1])


def crash_states(root: pathlib.Path, action: Callable[[], object]) -> tuple[list[Tree], Tree]:
    """Returns all distinct states, and the flushed state at the end.

    A crash loses nothing, all unflushed changes, those of all files, or those of one child of `root`.
    """
    states: list[Tree] = []
    with contextlib.ExitStack() as stack:
        disk = _Disk(root, stack)

        def recording(name: str, real: Callable) -> Callable:
            def call(*args, **options):
                result = real(*args, **options)
                disk.update(args[0] if name in _FLUSHES else None)
                losses = [lambda *_: False, lambda *_: True, lambda _, is_directory: not is_directory]
                losses += [lambda path, _, top=top: path.startswith(top) for top in os.listdir(root)]
                states.extend(tree for tree in map(disk.tree, losses) if tree not in states)
                return result

            return call

        for name in (*_CHANGES, *_FLUSHES):
            stack.enter_context(mock.patch.object(os, name, recording(name, getattr(os, name))))
        action()
        return states, disk.tree(lambda *_: True)
