"""This package connects the pure engine to the outside world.

core_loop.py takes events from inbox.py and passes them to the engine. The other modules produce events or carry out
effects: gossip datagrams, sync exchanges, planning, saving state and measuring the disk. peer_vectors.py shortens the
version vectors in requests to peers.
"""
