"""Keeps the writes of one client to one key in the order of their calls, also during retries."""

import os
import threading
from collections.abc import Callable, Iterable

Key = tuple[str, str]


class Turn:
    """A write that has been called, and has not ended."""

    def __init__(self, keys: Iterable[Key], commutes: bool) -> None:
        self.keys = set(keys)
        self.commutes = commutes
        """Writes that only increment need not wait for each other."""
        self.waiters: list[Callable[[], object]] = []


class Order:
    def __init__(self) -> None:
        self._reset()

    def _reset(self) -> None:
        self._process = os.getpid()
        self._lock = threading.Lock()
        self._queues: dict[Key, list[Turn]] = {}

    def enter(self, turn: Turn) -> bool:
        """Returns whether any key has an earlier write."""
        if self._process != os.getpid():
            # The threads that would end the inherited writes do not exist in a forked child.
            self._reset()
        has_earlier = False
        with self._lock:
            for key in turn.keys:
                queue = self._queues.setdefault(key, [])
                has_earlier = has_earlier or bool(queue)
                queue.append(turn)
        return has_earlier

    def must_wait(self, turn: Turn, wake: Callable[[], object]) -> bool:
        """If so, `wake` is called when the write should ask again."""
        with self._lock:
            for key in turn.keys:
                queue = self._queues[key]
                for at in reversed(range(queue.index(turn))):
                    if not (turn.commutes and queue[at].commutes):
                        queue[at].waiters.append(wake)
                        return True
        return False

    def leave(self, turn: Turn) -> None:
        with self._lock:
            for key in turn.keys:
                queue = self._queues[key]
                queue.remove(turn)
                if not queue:
                    del self._queues[key]
        for wake in turn.waiters:
            wake()
