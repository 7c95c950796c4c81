"""Gives two versions the same history in a well-used pool, and compares them. tests/upgrade/test_lived_in.py runs it.

`history` says what happens, `pool` lets it happen to one version, and `verdict` judges the record.
`announcements` lists what upgrading.md excuses.
"""
