"""Runs in each new IPython kernel, and adds the formats that E2B's results have."""

from __future__ import annotations

import contextlib
import functools
import json
import sys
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
    from e2b_charts import chart_figure_to_dict  # type: ignore[import-not-found]

    return plain(chart_figure_to_dict(figure)) or None


def container(value: Any) -> Any:
    return plain(value) if len(value) <= MAX_CELLS else None


def register(mime: str, types: list[tuple[str, str]], convert: Any) -> None:
    """Formats the types, which are named so that nothing is imported. A failure omits the format."""

    def safely(value: Any) -> Any:
        with contextlib.suppress(Exception):
            return convert(value)

    formatters = get_ipython().display_formatter
    if mime not in formatters.formatters:
        formatters.formatters[mime] = BaseFormatter(parent=formatters)
        formatters.formatters[mime]._return_type = dict
        formatters.formatters[mime].print_method = "_repr_" + mime.replace("/", "_") + "_"
    for module, name in types:
        formatters.formatters[mime].for_type_by_name(module, name, safely)


def display_saved_images() -> None:
    from PIL.Image import Image  # type: ignore[import-not-found]

    save = Image.save

    @functools.wraps(save)
    def save_and_display(image: Any, fp: Any, *args: Any, **options: Any) -> None:
        save(image, fp, *args, **options)
        if isinstance(fp, str) and sys._getframe(1).f_globals.get("__name__") == "__main__":
            display(image)

    Image.save = save_and_display


register("e2b/data", [("pandas", "DataFrame"), ("pandas.core.frame", "DataFrame")], columns)
register("e2b/chart", [("matplotlib.figure", "Figure")], chart)
register("application/json", [("builtins", "dict"), ("builtins", "list")], container)
with contextlib.suppress(ImportError):
    display_saved_images()
