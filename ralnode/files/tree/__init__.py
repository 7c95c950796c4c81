"""The names of files: the thread in which their table is read and written, its exchange with peers, the tree that all doors show."""
