"""A page in Debian's firefox-esr, which is driven through WebDriver BiDi. driver.py describes the methods."""

import base64
import itertools
import json
import math
import os
import subprocess
import tempfile
from collections.abc import Iterator
from contextlib import closing, contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import websocket
from selenium.common import exceptions
from selenium.webdriver.common.keys import Keys
from selenium.webdriver.support.wait import WebDriverWait

Message = dict[str, Any]

PATIENCE_SECONDS = 120
MODIFIERS = Keys.CONTROL + Keys.SHIFT + Keys.ALT + Keys.META
# The browser can resolve no name, so it reaches only the addresses that a test gives it.
PREFERENCES = {"network.dns.disabled": True, "network.trr.mode": 5, "network.proxy.type": 0,
               "network.captive-portal-service.enabled": False, "network.connectivity-service.enabled": False,
               "dom.ipc.processPrelaunch.enabled": False, "browser.newtabpage.enabled": False,
               "browser.download.alwaysOpenPanel": False}
EVENTS = ["log.entryAdded", "network.responseCompleted", "browsingContext.userPromptOpened"]
ERRORS = {"no such node": exceptions.StaleElementReferenceException,
          "no such element": exceptions.StaleElementReferenceException,
          "no such frame": exceptions.NoSuchFrameException}

REPORT_VIOLATIONS = """() => addEventListener('securitypolicyviolation',
    event => console.error(`The policy ${event.violatedDirective} has blocked ${event.blockedURI}`))"""
FOCUS = """const [e] = arguments;
    if (document.activeElement !== e) {
        e.focus();
        if (e.isContentEditable)
            getSelection().collapse(e, e.childNodes.length);
        else if (typeof e.selectionStart === 'number')
            e.setSelectionRange(e.value.length, e.value.length);
    }"""
# Firefox would take keys that follow an earlier choice within a second for the rest of that one.
CHOOSE = """const [list, start] = arguments;
    list.focus();
    [...list.options].find(option => option.text.startsWith(start)).selected = true;
    list.dispatchEvent(new Event('change', {bubbles: true}));"""
# BiDi has no input method, so these change the text as one does, and send its events.
COMPOSE = """window.composing = true;
    document.activeElement.dispatchEvent(new CompositionEvent('compositionstart', {bubbles: true}));
    document.execCommand('insertText', false, arguments[0]);
    for (const _ of arguments[0])
        getSelection().modify('extend', 'backward', 'character');"""
INSERT = """document.execCommand('insertText', false, arguments[0]);
    if (window.composing)
        document.activeElement.dispatchEvent(
            new CompositionEvent('compositionend', {bubbles: true, data: arguments[0]}));
    window.composing = false;"""


def encoded(value: Any) -> Message:
    match value:
        case None:
            return {"type": "null"}
        case Element():
            return {"sharedId": value.shared_id}
        case list() | tuple():
            return {"type": "array", "value": [encoded(item) for item in value]}
        case dict():
            return {"type": "object", "value": [[name, encoded(item)] for name, item in value.items()]}
    return {"type": {bool: "boolean", str: "string", int: "number", float: "number"}[type(value)], "value": value}


def key_actions(keys: str) -> Iterator[Message]:
    held: list[str] = []
    for key in keys + Keys.NULL:
        if key == Keys.NULL:
            yield from ({"type": "keyUp", "value": modifier} for modifier in held)
            held = []
        elif key in MODIFIERS:
            held.append(key)
            yield {"type": "keyDown", "value": key}
        else:
            yield from ({"type": kind, "value": key} for kind in ("keyDown", "keyUp"))


@dataclass
class Element:
    browser: "Firefox"
    shared_id: str

    @property
    def text(self) -> str:
        return self.get_property("innerText") if self.is_displayed() else ""

    def is_displayed(self) -> bool:
        return self.browser.script("return arguments[0].checkVisibility()", self)

    def get_attribute(self, name: str) -> str | None:
        return self.browser.script("const [e, name] = arguments; return e[name] ?? e.getAttribute(name)", self, name)

    def get_property(self, name: str) -> Any:
        return self.browser.script("return arguments[0][arguments[1]]", self, name)

    def click(self) -> None:
        """A pointer would miss an element that moves between its press and its release."""
        self.browser.call("script.callFunction", True, functionDeclaration="e => { e.focus(); e.click(); }",
                          awaitPromise=False, userActivation=True, target={"context": self.browser.context},
                          arguments=[encoded(self)])

    def clear(self) -> None:
        self.send_keys(Keys.CONTROL, "a", Keys.NULL, Keys.BACKSPACE)

    def send_keys(self, *keys: str) -> None:
        kind = self.get_property("type")
        if kind == "file":
            self.browser.in_page("input.setFiles", element=encoded(self), files=["".join(keys)])
        elif kind == "select-one":
            self.browser.script(CHOOSE, self, "".join(keys))
        else:
            self.browser.script(FOCUS, self)
            self.browser.type("".join(keys))


@dataclass
class Dialog:
    browser: "Firefox"
    text: str

    def accept(self, accept: bool = True) -> None:
        self.browser.question = None
        self.browser.in_page("browsingContext.handleUserPrompt", accept=accept)

    def dismiss(self) -> None:
        self.accept(False)


class Firefox:
    def __init__(self, socket: websocket.WebSocket, trusts_any_certificate: bool) -> None:
        self.socket = socket
        self.numbers = itertools.count()
        self.question: str | None = None
        self.heard: list[dict[str, str]] = []
        self.call("session.new", capabilities={"alwaysMatch": {
            "acceptInsecureCerts": trusts_any_certificate,
            "unhandledPromptBehavior": {"default": "ignore", "beforeUnload": "accept"}}})
        self.context = self.call("browsingContext.create", type="tab")["context"]
        self.call("session.subscribe", events=EVENTS, contexts=[self.context])
        self.call("script.addPreloadScript", functionDeclaration=REPORT_VIOLATIONS, contexts=[self.context])
        self.emulate()

    def hear(self, event: str, details: Message) -> None:
        if event == "browsingContext.userPromptOpened" and details["type"] != "beforeunload":
            self.question = details["message"]
        elif event == "log.entryAdded":
            self.heard.append({"source": details["type"], "message": details["text"]})
        elif event == "network.responseCompleted" and (response := details["response"])["status"] >= 400:
            self.heard.append({"source": "network", "message": f"{response['url']}: status of {response['status']}"})

    def call(self, method: str, is_input: bool = False, /, **parameters: Any) -> Message:
        """Input that opens a dialog is answered only when that closes, so its answer is not awaited."""
        number = next(self.numbers)
        self.socket.send(json.dumps({"id": number, "method": method, "params": parameters}))
        while not (is_input and self.question is not None):
            message = json.loads(self.socket.recv())
            if message["type"] == "event":
                self.hear(message["method"], message["params"])
            elif message["id"] == number and message["type"] == "error":
                raise ERRORS.get(message["error"], exceptions.WebDriverException)(f"{method}: {message['message']}")
            elif message["id"] == number:
                return message["result"]
        return {}

    def in_page(self, method: str, **parameters: Any) -> Message:
        return self.call(method, context=self.context, **parameters)

    def decoded(self, remote: Message) -> Any:
        value = remote.get("value")
        match remote["type"]:
            case "node":
                return Element(self, remote["sharedId"])
            case "array" | "nodelist":
                return [self.decoded(item) for item in value]
            case "object":
                return {name: self.decoded(item) for name, item in value or ()}
            case "number" if isinstance(value, str):
                return 0 if math.isfinite(float(value)) else None
        return value

    def script(self, body: str, *arguments: Any) -> Any:
        function = f"""async function () {{
            if (document.readyState !== 'complete')
                await new Promise(resolve => addEventListener('load', resolve));
            {body}
        }}"""
        # A page that loads itself again takes the call with it.
        outcome = WebDriverWait(self, PATIENCE_SECONDS, 0.05, [exceptions.NoSuchFrameException]).until(
            lambda _: self.call("script.callFunction", functionDeclaration=function, awaitPromise=True,
                                target={"context": self.context}, arguments=[encoded(a) for a in arguments]))
        if outcome["type"] == "exception":
            raise exceptions.JavascriptException(outcome["exceptionDetails"]["text"])
        return self.decoded(outcome["result"])

    def go(self, url: str) -> None:
        self.in_page("browsingContext.navigate", url=url, wait="complete")

    def back(self) -> None:
        self.in_page("browsingContext.traverseHistory", delta=-1)

    def reload(self) -> None:
        self.in_page("browsingContext.reload", wait="complete")

    def find(self, selector: str) -> Element:
        if element := self.script("return document.querySelector(arguments[0])", selector):
            return element
        raise exceptions.NoSuchElementException(selector)

    def screenshot(self, path: str) -> None:
        Path(path).write_bytes(base64.b64decode(self.in_page("browsingContext.captureScreenshot")["data"]))

    def type(self, keys: str) -> None:
        self.call("input.performActions", True, context=self.context,
                  actions=[{"type": "key", "id": "keyboard", "actions": list(key_actions(keys))}])

    def dialog(self) -> Dialog:
        self.call("session.status")  # This reads the events that have arrived.
        if self.question is None:
            raise exceptions.NoAlertPresentException()
        return Dialog(self, self.question)

    def complaints(self) -> list[dict[str, str]]:
        self.call("session.status")
        heard, self.heard = self.heard, []
        return heard

    def emulate(self, width: int = 1400, height: int = 900, scheme: str = "light") -> None:
        self.in_page("browsingContext.setViewport", viewport={"width": width, "height": height})

    def devtools(self, command: str, parameters: Message) -> None:
        match command:
            case "Browser.setDownloadBehavior":
                self.call("browser.setDownloadBehavior",
                          downloadBehavior={"type": "allowed", "destinationFolder": parameters["downloadPath"]})
            case "Emulation.setTimezoneOverride":
                self.call("emulation.setTimezoneOverride", timezone=parameters["timezoneId"], contexts=[self.context])
            case "Input.imeSetComposition":
                self.script(COMPOSE, parameters["text"])
            case "Input.insertText":
                self.script(INSERT, parameters["text"])
            case _:
                raise NotImplementedError(f"firefox.py has no equivalent of {command}")


def await_port(process: subprocess.Popen, profile: Path) -> int:
    def port(_: object) -> int:
        assert process.poll() is None, (profile / "output").read_text()
        return json.loads((profile / "WebDriverBiDiServer.json").read_text())["ws_port"]

    return WebDriverWait(None, PATIENCE_SECONDS, 0.05, [FileNotFoundError, json.JSONDecodeError]).until(port)


@contextmanager
def driver(url: str) -> Iterator[Firefox]:
    with tempfile.TemporaryDirectory(ignore_cleanup_errors=True) as folder:
        profile = Path(folder)
        (profile / "user.js").write_text(
            "".join(f"user_pref({json.dumps(name)}, {json.dumps(value)});\n" for name, value in PREFERENCES.items()))
        command = ["firefox-esr", "--headless", "--no-remote", "--profile", folder, "--remote-debugging-port", "0"]
        with (profile / "output").open("w") as output, subprocess.Popen(
                command, stdout=output, stderr=output, env=os.environ | {"HOME": folder}) as process:
            try:
                with closing(websocket.create_connection(
                        f"ws://127.0.0.1:{await_port(process, profile)}/session", PATIENCE_SECONDS,
                        suppress_origin=True, skip_utf8_validation=True, http_no_proxy=["127.0.0.1"])) as socket:
                    browser = Firefox(socket, url.startswith("https://127.0.0.1:"))  # the test's own authority
                    browser.go(url)
                    yield browser
            finally:
                process.kill()
