"""Parses and formats values of the API as people write them, so that the settings, the commands and the page agree.

decoding.py turns the bytes of a file into text. peer_text.py has the addresses of peers, and policy_text.py the
settings of a path. times.py reads the times that people type.
"""
