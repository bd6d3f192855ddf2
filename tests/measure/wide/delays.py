"""Measures how long a change takes to reach the command of a watch."""

import select
import subprocess
import time
from collections.abc import Callable

from stores import ENVIRONMENT, Store, Work

CHANGES = 20
MARK = b"reached"


def reaches_command(store: Store, write: Callable[[int], object], settle: float, *watch: object) -> Work:
    """Counts from the sending of a write to the command's output, less the settling time in seconds."""

    def work() -> int:
        command = [str(word) for word in (*store.client(), "watch", *watch, "--", "echo", MARK.decode())]
        with subprocess.Popen(command, stdout=subprocess.PIPE, env=ENVIRONMENT, bufsize=0) as process:
            output = process.stdout
            assert output

            def arrives(seconds: float) -> bool:
                while select.select([output], [], [], seconds)[0]:
                    if not (line := output.readline()):
                        raise SystemExit("bench-wide: a watch has ended early")
                    if line.strip() == MARK:
                        return True
                return False

            try:
                while not arrives(0.5):  # until the watch has begun
                    write(time.monotonic_ns())
                while arrives(0.5):
                    pass
                for _ in range(CHANGES):
                    sent = time.monotonic()
                    write(time.monotonic_ns())
                    if not arrives(10):
                        raise SystemExit("bench-wide: a change has not reached the command of a watch")
                    store.delays += time.monotonic() - sent - settle
            finally:
                process.kill()
        return CHANGES

    return work
