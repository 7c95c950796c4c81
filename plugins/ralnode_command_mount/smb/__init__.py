"""The command `ralnode smb`, which shares folders of the pool through the distribution's Samba.

A share has two parts: a systemd unit that mounts the folder for one user (units.py), and a section of Samba's configuration
(configuration.py). sharing.py changes both together.
"""
