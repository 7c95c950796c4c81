"""`ralnode add --from PLACE CID`: a DAG from elsewhere into the store, verified block by block, resumable.

puller.py chooses the client: that of a gateway plugin, or gateway.py for HTTP (client.py does the blocking
work). pull.py is the same for all; carstream.py takes from a CAR what belongs to the DAG.
"""

from ralnode_import.pull.puller import Puller

__all__ = ["Puller"]
