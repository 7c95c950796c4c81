"""Analyses a plugin's source code, without running it, to see how the plugin uses `context.node`. plugins.py and
node.py choose their adapters by the result.

Two methods kept their names after the first release and changed their results: `holders` became a coroutine, and
`Reading.entries` yields six fields instead of three. Only the calling code shows which form a plugin expects. If the
code is unclear or its source is missing, the plugin gets the current form.
"""

from __future__ import annotations

import ast
import contextlib
import inspect
from collections.abc import Iterable, Iterator
from types import ModuleType
from typing import Final

_CONSUMERS: Final = {"bool", "enumerate", "len", "list", "set", "sorted", "tuple"}
"""The built-in functions that take a sequence, and would make no sense with a coroutine."""


class PluginCode:
    """The syntax trees of a plugin's modules."""

    def __init__(self, modules: Iterable[ModuleType]) -> None:
        self._nodes: list[ast.AST] = []
        for module in modules:
            with contextlib.suppress(OSError, TypeError, SyntaxError):
                self._nodes += ast.walk(ast.parse(inspect.getsource(module)))
        self._own = set(self._defined())
        self._is_typed_old = any(isinstance(node, ast.alias) and node.name == "NodeControl" for node in self._nodes)

    def mentions(self, *attributes: str) -> bool:
        """Tell whether the plugin uses an attribute with one of these names, on any object."""
        return any(isinstance(node, ast.Attribute) and node.attr in attributes for node in self._nodes)

    def foreign_fields(self) -> set[str]:
        """Return the attributes that the plugin reads, but neither calls nor defines."""
        called = {node.func for node in self._nodes if isinstance(node, ast.Call)}
        return {node.attr for node in self._nodes if isinstance(node, ast.Attribute) and node not in called} - self._own

    def reads_status_sources(self) -> bool:
        """Tell whether the plugin reads `sources` of an expression that contains the word `status`."""
        read = (node.value for node in self._nodes if isinstance(node, ast.Attribute) and node.attr == "sources")
        return "sources" not in self._own and any("status" in ast.unparse(value) for value in read)

    def expects_plain_holders(self) -> bool:
        """Tell whether the plugin uses the result of `holders` without awaiting it."""
        if any(isinstance(node, ast.Await) and self._is_call(node.value, "holders") for node in self._nodes):
            return False
        results = {
            ast.unparse(node.targets[0] if isinstance(node, ast.Assign) else node.target)
            for node in self._nodes
            if isinstance(node, ast.Assign | ast.AnnAssign) and self._is_call(node.value, "holders")
        } - {ast.unparse(node.value) for node in self._nodes if isinstance(node, ast.Await)}
        return self._is_typed_old or any(
            self._is_call(value, "holders") or (isinstance(value, ast.Name) and value.id in results)
            for node in self._nodes
            for value in _consumed(node)
        )

    def expects_triples(self) -> bool:
        """Tell whether the plugin unpacks each entry of a folder into three variables."""
        return self._is_typed_old or any(
            self._is_call(node.iter, "entries")
            and isinstance(node.target, ast.Tuple)
            and [type(each) for each in node.target.elts] == [ast.Name] * 3
            for node in self._nodes
            if isinstance(node, ast.AsyncFor) or (isinstance(node, ast.comprehension) and node.is_async)
        )

    def _is_call(self, node: ast.AST | None, method: str) -> bool:
        """Tell whether the syntax node calls ralnode's `method`, not one that the plugin defines under the same
        name.
        """
        if not (isinstance(node, ast.Call) and isinstance(node.func, ast.Attribute) and node.func.attr == method):
            return False
        return method not in self._own or ast.unparse(node.func.value).endswith("node")

    def _defined(self) -> Iterator[str]:
        """Yield the names of the functions, attributes and fields that the plugin defines."""
        for node in self._nodes:
            match node:
                case (
                    ast.FunctionDef(name=name)
                    | ast.AsyncFunctionDef(name=name)
                    | ast.Attribute(attr=name, ctx=ast.Store())
                ):
                    yield name
                case ast.AnnAssign(target=ast.Name(id=name)):
                    yield name


def _consumed(node: ast.AST) -> list[ast.expr]:
    """List the operands that this node uses in a way that makes no sense for a coroutine."""
    match node:
        case (
            ast.For(iter=value)
            | ast.comprehension(iter=value)
            | ast.Subscript(value=value)
            | ast.NamedExpr(value=value)
        ):
            return [value]
        case ast.If(test=value) | ast.IfExp(test=value) | ast.Compare(left=value) | ast.UnaryOp(operand=value):
            return [value]
        case ast.BoolOp(values=values):
            return values
        case ast.Call(func=ast.Name(id=name), args=values) if name in _CONSUMERS:
            return values
    return []
