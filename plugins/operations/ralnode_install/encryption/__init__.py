"""Encrypts the service's data folders with fscrypt, and unlocks them.

steps.py plans the encryption of a new folder for `install` and `disk add`. unlocking.py gets the key of a folder that is
encrypted already. key_file.py decides where the key may lie, and prompts.py asks the owner for it. commands.py has
`disk key` and `disk unlock`, and boot.py unlocks a folder before its unit starts.
"""
