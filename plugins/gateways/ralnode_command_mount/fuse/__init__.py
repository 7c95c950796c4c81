"""The kernel's FUSE protocol on an event loop, without a C library. This package knows nothing of the pool."""
