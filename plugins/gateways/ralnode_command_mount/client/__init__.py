"""The file system that `ralnode mount` serves. It turns the kernel's requests into those of messages.py.

process.py assembles it. The handlers are in names.py, metadata.py, listings.py and files.py, and share the `Inodes` and the
`NodeConnection`.
"""
