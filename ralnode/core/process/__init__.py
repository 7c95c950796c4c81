"""This package holds a node's dealings with its operating system: logging, systemd and the memory allocator."""
