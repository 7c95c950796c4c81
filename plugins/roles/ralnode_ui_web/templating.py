"""Loads the page's templates with Jinja. Jinja is imported for the first page, since most nodes never show one."""

from __future__ import annotations

import encodings.unicode_escape  # noqa: F401 - Jinja needs it, and it cannot be loaded once an upgrade has replaced the program
from functools import cached_property
from pathlib import Path
from typing import TYPE_CHECKING

from ralnode.util.late_imports import check_installed

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping

    from jinja2 import Environment, Template

check_installed("jinja2")


class Templates:
    """The templates in `templates/`, with autoescaping. Every template can use the filters and call the functions."""

    def __init__(
        self, filters: Mapping[str, Callable[..., object]], functions: Mapping[str, Callable[..., object]]
    ) -> None:
        self._filters = filters
        self._functions = functions

    def get_template(self, name: str) -> Template:
        return self._environment.get_template(name)

    @cached_property
    def _environment(self) -> Environment:
        from jinja2 import Environment, FileSystemLoader, StrictUndefined

        loader = FileSystemLoader(Path(__file__).parent / "templates")
        environment = Environment(loader=loader, autoescape=True, undefined=StrictUndefined, trim_blocks=True)
        environment.filters.update(self._filters)
        environment.globals.update(self._functions)
        return environment
