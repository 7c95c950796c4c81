"""The reader: lets the service store a user's private files without any change to their permissions.

    node (user ralnode)              ralnode-reader.service
    client.py  --- socket --->       server.py       checks who asks, and forks for each connection
                                     internal/grants.py       says whether root has opened that folder, and for whom
                                     confinement.py  makes the folder the process's root, and becomes its owner
               <-- descriptors ---   folder.py       lists directories and opens files, never through a link

The node is not trusted: every rule is enforced on the right-hand side. It gets read-only descriptors of regular files,
never of a directory. A connection lasts for one round of scanning and storing, so an idle disk can be unmounted.
"""
