"""Deletes the cached blocks of expired versions on all nodes when the whole trash is emptied, and says what an erase leaves.

Such blocks normally wait for 30 days (blocks/expired_blocks.py). An *erasure* replaces that wait by evidence from every member.

- protocol.py explains the steps, and encodes their calls.
- participant.py takes the steps on one node.
- coordinator.py leads all members through them.
- remains.py words the result.
"""
