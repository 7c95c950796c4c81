"""Turns local files and uploads into blocks and rows.

ingest.py stores the content of an add, and publish.py then gives it its names. staging.py does both for the uploads of
gateways. resume.py and previous_adds.py avoid reading files again, and departed_adds.py forgets the adds that have left
the pool. The package itself exports only the value types of model.py.
"""

from ralnode.files.ingest.model import Added, AddOptions, Progress, UploadEntry, UploadFile

__all__ = ["AddOptions", "Added", "Progress", "UploadEntry", "UploadFile"]
