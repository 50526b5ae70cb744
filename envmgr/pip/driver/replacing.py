"""Lets pip replace Python packages of conda, whose files wait aside until pip's package is removed."""

from typing import Iterable, List, Optional, Set

import layers  # type: ignore[import-not-found]
import ownpip
import prefix
from prefix import BELOW, Distribution, name_of
from step import PREFIX


def make_room(names: Iterable[str]) -> None:
    for name in sorted(set(names).intersection(BELOW)):
        print(f"pip replaces conda's {name}")
        layers.set_aside(PREFIX, prefix.CONDA, BELOW.pop(name))
        ownpip.provide()


def restore(names: Optional[Set[str]] = None) -> List[Distribution]:
    """Brings back conda's packages that have no replacement, all or only the named ones, and returns them."""
    aside = {name for name in layers.replaced(PREFIX) if names is None or name in names}
    back = aside and aside - set(map(name_of, prefix.installed()))
    for name in back:
        layers.put_back(PREFIX, name)
    found = [d for d in prefix.installed() if name_of(d) in back] if back else []
    BELOW.update({name_of(d): d for d in found})
    return found
