"""The errors that the package `ralnode.dag` raises for malformed or incomplete data. All of them are ValueErrors."""


class DagError(ValueError):
    """Bytes violate their format, or contradict the node that links to them."""


class MissingBlockError(DagError):
    """A walk needs the block `key`, and its caller could not supply it."""

    def __init__(self, key: bytes) -> None:
        super().__init__(f"block {key.hex()} is missing")
        self.key = key


class PathError(DagError):
    """A path does not lead anywhere in this DAG."""
