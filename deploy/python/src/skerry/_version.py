"""The version of this client, which make gen copies from the file VERSION."""

import sys

__version__ = "0.8.0-dev"

# The wheel also installs with an older Python, for its programs.
if sys.version_info < (3, 10):  # noqa: UP036
    raise ImportError("the skerry module needs Python 3.10 or newer; the skerry command works without it")
