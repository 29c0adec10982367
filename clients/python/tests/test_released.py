"""The public names and signatures of the previous release still work.

Run this module with a release's package to print its file in `released`.
"""

import ast
import dis
import enum
import inspect
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import kontiki
import kontiki.cqrs

RELEASED = Path(__file__).with_name("released") / "af276c0a.txt"
PROTOCOLS = {"__enter__", "__exit__", "__iter__", "__next__", "__len__", "__getitem__", "__call__"}


def signature(function: Any) -> str:
    """Omits annotations and computed defaults, whose text depends on Python's version."""
    parameters = []
    for each in inspect.signature(function).parameters.values():
        is_literal = each.default is None or type(each.default) in (bool, int, float, str, bytes)
        default = each.default if is_literal or each.default is each.empty else ...
        parameters.append(each.replace(annotation=each.empty, default=default))
    return str(inspect.Signature(parameters)).replace("=Ellipsis", "=...")


def members(path: str, cls: type) -> Iterator[str]:
    if issubclass(cls, enum.Enum):
        yield from (f"{path}.{each.name} = {each.value!r}" for each in cls)
        return
    for base in cls.__mro__:
        is_own = base.__module__.startswith("kontiki")
        if base is not cls and base.__name__[0] != "_" and (is_own or issubclass(base, Exception)):
            yield f"{path} extends {base.__name__}"
        if not is_own:
            continue
        names = {*vars(base), *inspect.get_annotations(base)}
        if inspect.isfunction(init := vars(base).get("__init__")):
            names |= {it.argval for it in dis.get_instructions(init) if it.opname == "STORE_ATTR"}
        for name in names:
            if name in PROTOCOLS:
                yield f"{path}.{name}"
            elif name == "__init__" or not name.startswith("_"):
                yield describe(f"{path}.{name}", getattr(cls, name, None))


def describe(path: str, value: object) -> str:
    if not (inspect.isfunction(value) or inspect.ismethod(value)):
        return path
    return ("async " if inspect.iscoroutinefunction(value) else "") + path + signature(value)


def public_api() -> list[str]:
    lines = set()
    for module in kontiki, kontiki.cqrs:
        for name in module.__all__:
            path, value = f"{module.__name__}.{name}", getattr(module, name)
            lines.add(describe(path, value))
            if inspect.isclass(value) and value.__module__.startswith("kontiki"):
                lines.update(members(path, value))
    # Only the package calls the constructors that take its private types.
    private = "__init__(self, connection", "View.__init__"
    return sorted(line for line in lines if not any(part in line for part in private))


def usage(line: str) -> tuple[set[str], set[str]]:
    """Returns the ways to pass or omit each parameter, and the required parameters."""
    function = ast.parse(f"def f{line[line.index('(') :]}: ...").body[0]
    assert isinstance(function, ast.FunctionDef)
    args = function.args
    positional = [each.arg for each in args.posonlyargs + args.args]
    keywords = [each.arg for each in args.kwonlyargs]
    pairs = [
        *zip(reversed(positional), reversed(args.defaults), strict=False),
        *zip(keywords, args.kw_defaults, strict=True),
    ]
    defaults = {name: ast.unparse(value) for name, value in pairs if value}
    ways = {f"{name} at {index}" for index, name in enumerate(positional)}
    ways |= {f"{each.arg} by name" for each in args.args + args.kwonlyargs}
    ways |= {f"{name} = {value}" for name, value in defaults.items()}
    ways |= {f"* at {len(positional)}"} if args.vararg else set()
    ways |= {"**"} if args.kwarg else set()
    return ways, {*positional, *keywords} - defaults.keys()


def broken(released: list[str], current: list[str]) -> list[str]:
    functions = {line.partition("(")[0]: line for line in current if "(" in line}

    def is_extended(line: str) -> bool:
        name, parenthesis, _ = line.partition("(")
        if not parenthesis or name not in functions:
            return False
        (old_ways, old_required), (ways, required) = usage(line), usage(functions[name])
        return old_ways <= ways and required <= old_required

    return [line for line in sorted({*released} - {*current}) if not is_extended(line)]


def test_the_released_api_only_grows() -> None:
    assert broken(RELEASED.read_text().splitlines(), public_api()) == []


def test_only_additions_are_compatible() -> None:
    old = ["f(a, b=1)"]
    for line in "f(a, b=1, c=2)", "f(a=0, b=1, *, c=2)":
        assert broken(old, [line, "g()"]) == []
    for line in [
        "f",
        "f(a)",
        "f(a, b)",
        "f(a, b=2)",
        "f(x, b=1)",
        "f(a, c=0, b=1)",
        "f(a, *, b=1)",
        "f(a, /, b=1)",
        "f(a, b=1, *, c)",
        "async f(a, b=1)",
    ]:
        assert broken(old, [line]) == old, line


if __name__ == "__main__":
    print("\n".join(public_api()))
