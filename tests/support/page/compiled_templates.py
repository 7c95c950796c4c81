"""A pytest plugin that lets all nodes of a test process share the compiled templates of the page.

A node compiles each template on its first use, which would take a quarter of a short test of the page.
"""

from collections.abc import Iterator
from types import CodeType

import jinja2
import pytest
from jinja2.bccache import Bucket

from ralnode_ui_web.templating import Templates


class _MemoryCache(jinja2.BytecodeCache):
    """It holds one code object for each text of a template."""

    def __init__(self) -> None:
        self._codes: dict[tuple[str, str], CodeType | None] = {}

    def load_bytecode(self, bucket: Bucket) -> None:
        bucket.code = self._codes.get((bucket.key, bucket.checksum))

    def dump_bytecode(self, bucket: Bucket) -> None:
        self._codes[bucket.key, bucket.checksum] = bucket.code


@pytest.fixture(scope="session", autouse=True)
def _share_compiled_templates() -> Iterator[None]:
    cache, get_template = _MemoryCache(), Templates.get_template

    def get_shared_template(templates: Templates, name: str) -> jinja2.Template:
        templates._environment.bytecode_cache = cache
        return get_template(templates, name)

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(Templates, "get_template", get_shared_template)
        yield
