"""Record what a release offers to Python programs, and compare the current code with such a record.

    PYTHONPATH=CHECKOUT python tests/support/releases/python_surface.py > tests/compat/python_surface/RELEASE.txt

A record has a `[module]` line, then one line `NAME KIND DETAIL` for each thing that the module offers:

    value      a constant, alias, field or property
    def, async a function or method, with its parameters; `=` marks a default, shown if it is a simple literal
    class      a class, with the parameters of its constructor
    tuple      the fields of a named tuple, which programs unpack
    error      an exception, with the classes that catch it
    member     a member of an enumeration, with its value
    role       a protocol that plugins implement, with all its members
"""

import ast
import enum
import importlib
import inspect
import pkgutil
import re
from collections.abc import Iterator
from types import ModuleType
from typing import Any

PACKAGES = ("ralnode.api", "ralnode.cliapi", "ralnode.dag", "ralnode.testing")
TESTING = re.compile(r"\w+_(contract|under_test)|memory_\w+|planner_(views|measures)")
"""The modules of `ralnode.testing` for plugin authors. The others are internal."""
ROLES = {
    "BlockClient", "BlockSource", "CallingTransport", "CopyingTransport", "Discovery", "Door", "ExplainingPlanner",
    "Gateway", "GaugingGossip", "Gossip", "Listening", "ListingStorage", "ListsHeld", "ManagedUi", "MetricService",
    "OverdraftStorage", "Planner", "ProblemService", "RecoveringStorage", "Reservation", "ScalingPlanner", "Service",
    "Storage", "Transport", "Ui", "UnlinkingStorage",
}  # fmt: skip
_OPERATORS = {
    f"__{name}__" for name in ("len", "iter", "getitem", "contains", "call", "enter", "aenter", "or", "and", "sub")
}


def record() -> Iterator[str]:
    """Describe the installed ralnode, line by line."""
    for module in _public_modules():
        yield f"[{module.__name__}]"
        for name in _public_names(module):
            value = getattr(module, name)
            if not _is_described_in(module, value):
                yield f"{name} value"
                continue
            yield f"{name} {describe(value)}"
            if inspect.isclass(value):
                yield from (f"{name}.{member} {describe(_member(value, member))}" for member in members(value))


def breaks(recorded: str) -> dict[str, str]:
    """Map `module:name` to what is incompatible, for each line of a record that the current code does not honour."""
    found, module = {}, ""
    for line in recorded.splitlines():
        if line.startswith("["):
            module = line.strip("[]")
            continue
        name, _, was = line.partition(" ")
        try:
            now = describe(resolve(f"{module}:{name}"))
        except (ImportError, AttributeError):
            now = "gone"
        if not is_compatible(was, now):
            found[f"{module}:{name}"] = f"was `{was}`, is `{now}`"
    return found


def resolve(path: str) -> Any:
    """Find `module:name` or `module:Class.member`. Raises ImportError, AttributeError."""
    module, _, dotted = path.partition(":")
    name, _, member = dotted.partition(".")
    value = getattr(importlib.import_module(module), name)
    return _member(value, member) if member else value


def describe(value: Any) -> str:
    """Give the `KIND DETAIL` of a function, class or value."""
    if isinstance(value, property) and getattr(value.fget, "__name__", "") == "refuse":
        return "gone"
    if isinstance(value, enum.Enum):
        return f"member {value.value}"
    if inspect.isfunction(value) or inspect.ismethod(value):
        return f"{'async' if inspect.iscoroutinefunction(value) else 'def'} {_parameters(value)}".strip()
    if not inspect.isclass(value) or value.__module__ == "builtins" or issubclass(value, enum.Enum):
        return "value"
    if getattr(value.__init__, "__module__", "").startswith("rich."):
        return "value"  # its parameters change with the version of that library
    if issubclass(value, BaseException):
        return "error " + " ".join(base.__name__ for base in value.__mro__[1:-2])
    if getattr(value, "_is_protocol", False):
        return "role " + " ".join(members(value)) if value.__name__ in ROLES else "value"
    return f"{'tuple' if issubclass(value, tuple) else 'class'} {_parameters(value)}".strip()


def is_compatible(was: str, now: str) -> bool:
    """Tell whether code written for the description `was` works with `now`."""
    (kind, *old), (new_kind, *new) = was.split(), now.split()
    if kind != new_kind and (kind, new_kind) != ("class", "tuple"):
        return kind == "value" and new_kind != "gone"
    if kind == "error":
        return set(old) <= set(new)
    if kind == "role":
        return set(new) <= set(old)
    if kind in ("member", "tuple"):
        return old == new
    (old_positional, old_named), (new_positional, new_named) = _split(old), _split(new)
    return (
        new_positional[: len(old_positional)] == old_positional
        and all(name in new_named and default in ("", new_named[name]) for name, default in old_named.items())
        and all(default or name in old_named or name.startswith("*") for name, default in new_named.items())
    )


def members(cls: type) -> list[str]:
    """List the public members of a class, inherited ones included. Tests of a contract suite may come and go."""
    names = set(getattr(cls, "__members__", ()))
    for base in cls.__mro__:
        if base.__module__.startswith("ralnode."):
            names |= {*vars(base), *inspect.get_annotations(base)}
            init = inspect.unwrap(vars(base).get("__init__"))
            if inspect.isfunction(init) and init.__code__.co_filename.endswith(".py"):
                names |= set(re.findall(r"self\.(\w+)(?::[^=\n]+)? = ", inspect.getsource(init)))
    return sorted(name for name in names if name in _OPERATORS or not name.startswith(("_", "test_")))


def _is_described_in(module: ModuleType, value: Any) -> bool:
    """Tell whether `module` is the public home of a value: it defines the value, or exports it from an internal module."""
    home = getattr(value, "__module__", None) or ""
    return home == module.__name__ or (home.startswith("ralnode.") and not home.startswith(PACKAGES))


def _member(cls: type, name: str) -> Any:
    """Get a member from its class; None for one that only instances have."""
    return None if not hasattr(cls, name) and name in members(cls) else getattr(cls, name)


def _parameters(function: Any) -> str:
    words: list[str] = []
    for each in inspect.signature(function).parameters.values():
        if each.kind is each.KEYWORD_ONLY and not any(word.startswith("*") for word in words):
            words.append("*")
        stars = {each.VAR_POSITIONAL: "*", each.VAR_KEYWORD: "**"}.get(each.kind, "")
        literal = repr(each.default) if type(each.default) in (bool, int, float, str) else ""
        words.append(stars + each.name + ("" if each.default is each.empty else "=" + literal.replace(" ", "_")))
    return " ".join(word for word in words if word != "self")


def _split(words: list[str]) -> tuple[list[str], dict[str, str]]:
    """Split parameters into the names of the positional ones, and the defaults of all by name."""
    names = [word.partition("=")[0] for word in words]
    end = next((index for index, name in enumerate(names) if name.startswith("*")), len(names))
    return names[:end], {name: word[len(name) :] for name, word in zip(names, words, strict=True) if name != "*"}


def _public_modules() -> Iterator[ModuleType]:
    for name in PACKAGES:
        yield (package := importlib.import_module(name))
        for each in pkgutil.walk_packages(package.__path__, f"{name}."):
            last = each.name.rpartition(".")[2]
            if not last.startswith("_") and (name != "ralnode.testing" or TESTING.fullmatch(last)):
                yield importlib.import_module(each.name)


def _public_names(module: ModuleType) -> list[str]:
    """List what a module defines or exports, without what it merely imports."""
    names = set(getattr(module, "__all__", ()))
    for node in ast.parse(module.__loader__.get_source(module.__name__)).body:
        if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef | ast.ClassDef):
            names.add(node.name)
        elif isinstance(node, ast.Assign | ast.AnnAssign):
            targets = node.targets if isinstance(node, ast.Assign) else [node.target]
            names |= {each.id for target in targets for each in ast.walk(target) if isinstance(each, ast.Name)}
    return sorted(name for name in names if not name.startswith("_"))


if __name__ == "__main__":
    print("\n".join(record()))
