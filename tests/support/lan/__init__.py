"""A LAN of network namespaces whose cables can be pulled, and nodes on it."""
