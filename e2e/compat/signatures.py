"""Prints the public names and signatures of the Python client, one fact per line."""

import importlib
import inspect
import tempfile
from collections.abc import Callable, Iterator

import skerry

# The public modules in import order, so a name is listed where it is defined.
MODULES = ("errors", "message", "messages", "context", "patience")
PROTOCOLS = {"__init__", "__enter__", "__exit__", "__aenter__", "__aexit__"}


def is_ours(value: object) -> bool:
    return str(getattr(value, "__module__", "")).partition(".")[0] == "skerry"


def signature(path: str, function: Callable[..., object]) -> Iterator[str]:
    asynchronous = inspect.iscoroutinefunction(function) or inspect.isasyncgenfunction(function)
    yield f"{path} is {'async' if asynchronous else 'sync'}"
    for position, p in enumerate(inspect.signature(function).parameters.values()):
        if p.kind in (p.VAR_POSITIONAL, p.VAR_KEYWORD):
            yield f"{path} takes {p.kind.description}"
            continue
        if p.kind != p.KEYWORD_ONLY:
            yield f"{path} takes {p.name} at {position}"
        if p.kind != p.POSITIONAL_ONLY:
            yield f"{path} takes {p.name}"
        if p.default is p.empty:
            yield f"{path} requires {p.name}"
        elif p.default and isinstance(p.default, str | int | float):
            yield f"{path} defaults {p.name} to {p.default!r}"


def describe(path: str, value: object) -> Iterator[str]:
    yield path
    if not is_ours(value) or isinstance(value, skerry.message.Message):
        return
    if inspect.isroutine(value):
        yield from signature(path, value)
        return
    # A message's constructor is listed once, with the base class.
    is_message = isinstance(value, type) and skerry.message.Message in value.__mro__[1:]
    for name in {*dir(value), *getattr(value, "__annotations__", ())}:
        if not (name.startswith("_") or hasattr(Exception, name)) or (name in PROTOCOLS and isinstance(value, type) and not is_message):
            yield from describe(f"{path}.{name}", getattr(value, name, None))


def surface() -> Iterator[str]:
    for name in skerry.__all__:
        yield from describe(name, getattr(skerry, name))
    listed = {"dataclass_transform"}  # a stand-in for type checkers
    for module in MODULES:
        for name, value in vars(importlib.import_module(f"skerry.{module}")).items():
            if not name.startswith("_") and name not in listed and (is_ours(value) if callable(value) else name.isupper() and len(name) > 1):
                listed.add(name)
                yield from describe(f"{module}.{name}", value)
    # Services and error details exist only on instances. No connection is made.
    instances: list[object] = [skerry.SkerryError("")]
    with tempfile.TemporaryDirectory() as empty:
        instances += [client("http://127.0.0.1", "token", context_file=f"{empty}/none") for client in (skerry.Client, skerry.AsyncClient)]
    for instance in instances:
        for name, value in vars(instance).items():
            if not name.startswith("_"):
                yield from describe(f"{type(instance).__name__}.{name}", value)


if __name__ == "__main__":
    print("\n".join(surface()))
