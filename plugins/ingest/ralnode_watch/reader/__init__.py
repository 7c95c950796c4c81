"""This package is the reader, which lets the system service store a user's private files without any change to their
permissions.

    node (user ralnode)              ralnode-reader.service
    client.py  --- socket --->       server.py       checks who asks, and forks for each connection
                                     confinement.py  makes the folder the process's root, and becomes its owner
               <-- descriptors ---   folder.py       lists directories and opens files, never through a link

ralnode/internal/system/reader_protocol.py defines the messages. The grants (ralnode/internal/system/grants.py) say which folders root
has opened, and as which user.

The node is not trusted: every rule is enforced on the right-hand side. The node gets read-only descriptors of regular
files, never of a directory. A connection lasts for one round of scanning and storing, so an idle disk can be unmounted.
"""
