"""Renders the node's answers for people. Each module turns the dataclasses of one topic into something that rich can
print.
"""
