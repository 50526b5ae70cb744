"""Runs in each new IPython kernel, and adds the formats that E2B's results have."""

from __future__ import annotations

import contextlib
import functools
import json
import sys
from collections.abc import Callable
from typing import Any

from IPython import get_ipython  # type: ignore[import-not-found]
from IPython.core.formatters import BaseFormatter  # type: ignore[import-not-found]
from IPython.display import display  # type: ignore[import-not-found]

# A larger value has only its text, because converting it would take seconds.
MAX_CELLS = 1_000_000


def plain(value: Any) -> Any:
    """Returns a value in JSON's types, with null for what is not a number."""

    def convert(other: Any) -> Any:
        if type(other).__name__ in ("NAType", "NaTType"):
            return None
        if hasattr(other, "isoformat"):
            return other.isoformat()
        return other.tolist() if hasattr(other, "tolist") else str(other)

    return json.loads(json.dumps(value, default=convert), parse_constant=lambda _: None)


def columns(frame: Any) -> Any:
    return plain({str(name): column.tolist() for name, column in frame.items()}) if frame.size <= MAX_CELLS else None


def chart(figure: Any) -> Any:
    from e2b_charts import chart_figure_to_dict  # type: ignore[import-not-found]  # noqa: PLC0415

    return plain(chart_figure_to_dict(figure)) or None


def container(value: Any) -> Any:
    return plain(value) if len(value) <= MAX_CELLS else None


def register(mime: str, module: str, names: list[str], convert: Callable[[Any], Any]) -> None:
    """Adds a format for a module's types, without importing it. A failure omits the format."""
    formatters = get_ipython().display_formatter
    base: Any = type(formatters.formatters.get(mime, BaseFormatter()))

    class Formatter(base):  # type: ignore[misc]
        # Not for_type, because matplotlib removes what others have registered for its figures.
        def __call__(self, value: Any) -> Any:
            with contextlib.suppress(Exception):
                if isinstance(value, tuple(getattr(sys.modules[module], name) for name in names)):
                    return convert(value)
            return None if base is BaseFormatter else super().__call__(value)

    formatters.formatters[mime] = Formatter(parent=formatters)


def display_saved_images() -> None:
    from PIL.Image import Image  # type: ignore[import-not-found]  # noqa: PLC0415

    save = Image.save

    @functools.wraps(save)
    def save_and_display(image: Any, fp: Any, *args: Any, **options: Any) -> None:
        save(image, fp, *args, **options)
        if isinstance(fp, str) and sys._getframe(1).f_globals.get("__name__") == "__main__":
            display(image)

    Image.save = save_and_display


register("e2b/data", "pandas", ["DataFrame"], columns)
register("e2b/chart", "matplotlib.figure", ["Figure"], chart)
register("application/json", "builtins", ["dict", "list"], container)
with contextlib.suppress(ImportError):
    display_saved_images()
