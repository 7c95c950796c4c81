"""The engine is the pure state machine that makes a node's decisions. Begin with engine.py and events.py."""
