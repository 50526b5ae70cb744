"""Writes the client that blocks (skerry/_sync) from the one that awaits (skerry/_async).

`make gen` runs it after the calls are written. With --check it changes nothing
and fails where the two differ.
"""

from __future__ import annotations

import re
import sys
from pathlib import Path

PACKAGE = Path(__file__).parent / "src" / "skerry"
WORDS = {
    "asyncio.sleep": "time.sleep",
    "import asyncio": "import time",
    "async def": "def",
    "async for": "for",
    "async with": "with",
    "await ": "",
    "AsyncIterator": "Iterator",
    "AsyncClient": "Client",
    "AsyncCalls": "Calls",
    "AsyncInstance": "Instance",
    "off_loop": "in_place",
    "AsyncLink": "Link",
    "AsyncByteStream": "SyncByteStream",
    "__aiter__": "__iter__",
    "__aenter__": "__enter__",
    "__aexit__": "__exit__",
    "aclose": "close",
    "aread": "read",
    "aiter_bytes": "iter_bytes",
}
ANY = re.compile("|".join(rf"\b{re.escape(word)}" for word in WORDS))
NOTE = "# Written by `make gen` from skerry/_async; do not change it by hand.\n"


def blocking(source: str) -> str:
    """The same code without async and await."""
    text = ANY.sub(lambda match: WORDS[match[0]], source)
    return NOTE + re.sub(r"\A#.*\n", "", text)


def main() -> int:
    stale = []
    for path in sorted((PACKAGE / "_async").glob("*.py")):
        target, text = PACKAGE / "_sync" / path.name, blocking(path.read_text())
        if target.exists() and target.read_text() == text:
            continue
        stale.append(target.name)
        if "--check" not in sys.argv:
            target.write_text(text)
    if stale and "--check" in sys.argv:
        print(f"skerry/_sync is not what skerry/_async gives: {', '.join(stale)}; run make gen", file=sys.stderr)
        return 1
    return 0


if __name__ == "__main__":
    sys.exit(main())
