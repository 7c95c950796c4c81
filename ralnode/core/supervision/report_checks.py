"""Checks the problems and metrics that a plugin's service returns, before services.py passes them on.

A malformed problem would spoil the node's record, and a malformed metric the whole of /metrics. Each function returns
a value with plain fields, or raises an exception that says what is wrong.
"""

from __future__ import annotations

import operator
import re
from typing import Final

from ralnode.api import Metric
from ralnode.api.problems import Problem

_METRIC_NAME: Final = re.compile(r"[a-zA-Z_:][a-zA-Z0-9_:]*")
_LABEL_NAME: Final = re.compile(r"[a-zA-Z_][a-zA-Z0-9_]*")


def checked_problem(problem: Problem) -> Problem:
    """Return the problem in a form that a node record can carry."""
    count = operator.index(problem.count)
    if not 0 <= count < 1 << 63:
        raise ValueError("the count of a problem is negative or too large")
    # The text may name a file, whose name need not be valid UTF-8.
    kind, text = (_text(each).encode(errors="replace").decode() for each in (problem.kind, problem.text))
    return Problem(kind, count, text, bool(problem.is_lower_bound), bool(problem.is_transient))


def checked_metric(metric: Metric) -> Metric:
    """Return the sample in a form that Prometheus's text format can carry."""
    labels = dict(metric.labels or {})
    for text in (metric.name, metric.help, *labels, *labels.values()):
        _text(text).encode()
    if not _METRIC_NAME.fullmatch(metric.name) or not all(map(_LABEL_NAME.fullmatch, labels)):
        raise ValueError(f"the name of {metric.name!r} or of one of its labels is not allowed")
    is_histogram = metric.kind == "histogram" and metric.name.endswith(("_bucket", "_sum", "_count"))
    if not is_histogram and metric.kind not in ("gauge", "counter"):
        raise ValueError(f"{metric.name} is not a gauge, a counter, or the _bucket, _sum or _count of a histogram")
    return metric._replace(value=float(metric.value), labels=labels)


def _text(value: object) -> str:
    if not isinstance(value, str):
        raise TypeError(f"{value!r} is not text")
    return value
