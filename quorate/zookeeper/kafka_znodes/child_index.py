"""An index that lists the children of each znode in a tree."""

from collections.abc import Mapping, Sequence

from quorate.zookeeper.znodes import Tree, Znode


class ChildIndex:
    """A tree, and the sorted names of each znode's children."""

    def __init__(self, tree: Tree) -> None:
        self.tree = tree
        names: dict[str, list[str]] = {}
        for path in tree:
            if path != "/":
                parent, _, name = path.rpartition("/")
                names.setdefault(parent or "/", []).append(name)
        for children in names.values():
            children.sort()
        self._names: Mapping[str, list[str]] = names

    def children(self, path: str) -> Sequence[str]:
        """The names of the children; empty if the znode is missing."""
        return self._names.get(path, ())

    def exists(self, path: str) -> bool:
        return path in self.tree

    def get(self, path: str) -> Znode | None:
        return self.tree.get(path)

    def data(self, path: str) -> bytes | None:
        """Returns a znode's data, or None if the data is null or the znode is missing."""
        node = self.tree.get(path)
        return None if node is None else node.data

    def below(self, path: str) -> list[str]:
        """The paths of the znode, if it exists, and its descendants; children before their parents."""
        visited: list[str] = []
        to_visit = [path]
        while to_visit:
            current = to_visit.pop()
            visited.append(current)
            to_visit += [f"{current}/{name}" for name in self.children(current)]
        return [znode_path for znode_path in reversed(visited) if znode_path in self.tree]
