"""Stand-ins for a node, for its parts and for outside servers, so that one real part can be tested alone."""
