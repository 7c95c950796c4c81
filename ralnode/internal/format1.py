"""The readers of data format 1 that bundled plugins need, so that no plugin imports `ralnode.compat` itself.

The backup plugin counts the files and nodes in a data folder that has not been upgraded yet. The watch plugin
reads the seed documents, in which releases before 0.2.0 recorded what they had published from a watched folder.
"""

from ralnode.internal.format1_catalogue import read_catalogue
from ralnode.internal.format1_seeds import Untouched, load_seeds, renamed_tops

__all__ = ["Untouched", "load_seeds", "read_catalogue", "renamed_tops"]
