"""The jobs plugin lets the pool remember what each machine does, so that the status can say what is down without it.

extension.py runs in every node. The record itself is in ralnode/internal/jobs.py, because `forget` and `replace` read it.
"""
