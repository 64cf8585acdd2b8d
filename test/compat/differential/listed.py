"""Ties each allowance of the comparison to a row of docs/reference/compatibility.md."""

from collections.abc import Callable


class Allowances(dict[str, Callable]):
    """Functions by the subject of their row, which is its first column."""

    def row(self, subject: str) -> Callable[[Callable], Callable]:
        def register(function: Callable) -> Callable:
            self[subject] = function
            return function

        return register
