"""Side tasks in a test's own process must not hide their exceptions."""

from collections.abc import Awaitable, Callable

import trio

from wolfscale.common.tasks.side_tasks import SideTasks


class FatalSideTasks(SideTasks):
    """These side tasks raise their exceptions like any other task."""

    def start(
        self, nursery: trio.Nursery, name: str, task: Callable[[], Awaitable[object]], **_: object
    ) -> None:
        """Run the task once."""
        nursery.start_soon(task, name=name)
