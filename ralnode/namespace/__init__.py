"""Names: one table of file versions, the same on every node (`names.db`). See namespace/model/rows.py for its rules."""
