"""Gives two versions the same history in a well-used pool, and compares them. tests/upgrade/test_lived_in.py runs it.

`history` lists the phases and their writes, `pool` runs the nodes of one version, and `verdict` judges the results.
`announcements` lists what upgrading.md excuses.
"""
