"""The command `ralnode offsite setup`. credentials.py gathers the keys and the password, repository.py tries them in the
nightly unit's sandbox, and command.py then saves them and enables the timer.
"""
