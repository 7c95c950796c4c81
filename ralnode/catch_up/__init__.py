"""Keeps a node whose list of files may be old from answering as if it were current.

A sync program takes an old listing for the truth, and deletes the newer files on its device. So these rules hold:

1. A node is *behind* after its start and after a suspension. Requests for files wait meanwhile (`gate.py`).
2. It catches up by pulling from each storing member, and from each laptop that is online. It stops waiting for a peer that
   is not found or makes no progress, because a node must outlive its peers (`pull_round.py`).
3. It is *in doubt* if a storing peer was running when it stopped, and it has not caught up with any since. It then reports
   that changes may be missing (`last_contact.py`). When a storing peer appears, the node is behind once more.
   Machines that were off together may all lack the changes of a third one that is still off. A node that has caught up only
   with such peers is no longer in doubt, but its status warns of the absent machine.

A laptop is never behind, and neither is a node that knows no other storing member.
"""
