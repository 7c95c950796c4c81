"""Lets a writer push its blocks, and then its names, to its peers before it answers.

Without a push, peers learn of a write by gossip and pull it a moment later. That remains the path for everything that a
push does not deliver, so any step here may fail. `Pusher` (pusher.py) starts a `Push` (push.py) for each write, and
`PushReceiver` (receiver.py) is the other end. Large files are sent ahead by `Preloader` (preloader.py).
"""
