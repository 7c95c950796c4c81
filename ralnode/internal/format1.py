"""The readers of data format 1 that bundled plugins need, so that no plugin imports `ralnode.compat` itself.

The backup plugin counts the files and nodes in a data folder that has not been upgraded yet.
"""

from ralnode.compat.format1.catalogue import read_catalogue

__all__ = ["read_catalogue"]
