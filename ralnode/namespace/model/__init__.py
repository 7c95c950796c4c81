"""The rows of the namespace, their schema, and the rules that apply to them. Start with rows.py and table.py."""
