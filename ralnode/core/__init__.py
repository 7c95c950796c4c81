"""The minimal core: the event loop, plugin loading, configuration and supervision."""
