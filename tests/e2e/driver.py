"""What the visits of the console need of a browser. chromium.py and firefox.py implement it.

Both use Selenium's codes for special keys, and raise its exceptions.
"""

from typing import Any, Protocol


class Element(Protocol):
    @property
    def text(self) -> str: ...
    def is_displayed(self) -> bool: ...
    def get_attribute(self, name: str) -> str | None: ...
    def get_property(self, name: str) -> Any: ...
    def click(self) -> None: ...
    def clear(self) -> None: ...

    def send_keys(self, *keys: str) -> None:
        """Focuses the element, and types. A modifier stays pressed until Keys.NULL. A file input takes a path."""


class Dialog(Protocol):
    @property
    def text(self) -> str: ...
    def accept(self) -> None: ...
    def dismiss(self) -> None: ...


class Driver(Protocol):
    def go(self, url: str) -> None: ...
    def back(self) -> None: ...
    def reload(self) -> None: ...
    def find(self, selector: str) -> Element: ...
    def screenshot(self, path: str) -> None: ...

    def script(self, body: str, *arguments: Any) -> Any:
        """Runs the body of a function in the page, and awaits its result."""

    def type(self, keys: str) -> None:
        """Types wherever the focus is."""

    def dialog(self) -> Dialog:
        """Raises NoAlertPresentException if the page asks nothing."""

    def complaints(self) -> list[dict[str, str]]:
        """Returns the `message` and `source` of each since the last call. A failed request has the source "network"."""

    def emulate(self, width: int = 1400, height: int = 900, scheme: str = "light") -> None:
        """Sets the size of the screen, and its colour scheme if the browser can."""

    def devtools(self, command: str, parameters: dict[str, Any]) -> None:
        """Runs a command of Chromium's DevTools protocol, or its equivalent."""
