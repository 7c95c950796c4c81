"""The parts of tests/files/test_coincidences.py, in which a few names, contents, sizes and dates keep coinciding.

`story` draws the steps and compares the results. `clients` carries a step out through one entrance, `pool` runs the two
nodes with their network and clock, and `ledger` says what the manual promises afterwards.
"""
