"""Files in the pool: the write path, the ingest of content, and the tree that users see."""
