"""Makes a command's result from the pages of its log."""

from __future__ import annotations

from . import messages as m
from .result import ExecResult, exit_code


class Collector:
    """The output so far."""

    def __init__(self) -> None:
        self.cursor, self.ended = 0, False
        self._stdout, self._stderr, self._dropped = bytearray(), bytearray(), 0
        self._execution = m.Execution()

    def add(self, page: m.FollowExecutionLogsResponse) -> None:
        """Takes the next page."""
        self.cursor, self.ended, self._execution = page.next_cursor, page.end, page.execution
        self._dropped += page.dropped_bytes
        for record in page.records:
            (self._stderr if record.stream == "stderr" else self._stdout).extend(record.data)

    def result(self) -> ExecResult:
        """The result, once the log has ended."""
        return ExecResult(exit_code(self._execution), bytes(self._stdout), bytes(self._stderr), self._execution, self._dropped)
