"""The root unit that gives the pool's IP address to the machine which holds the pool's name.

Root accepts one address on each machine by writing the unit (unit.py). The unit (daemon.py) asks the node only whether it
holds the name. It checks the address itself (subnet.py), probes for it (arp.py), and adds it for a few seconds at a time
(netlink.py). state.py is the node's side.
"""
