"""What a person does in the console, for the visits of live_page.py.

E2E_BROWSER is chromium, which is the default, or firefox. With PICTURES, a directory, it leaves screenshots there.
"""

import importlib
import json
import os
import re
import sys
import urllib.parse
import urllib.request
from collections.abc import Callable
from contextlib import contextmanager

from selenium.common.exceptions import NoAlertPresentException, StaleElementReferenceException, TimeoutException
from selenium.webdriver.common.keys import Keys
from selenium.webdriver.support.wait import WebDriverWait

from driver import Driver

url = sys.argv[2]
browser: Driver | None = None


def run(visit):
    global browser
    with importlib.import_module(os.environ.get("E2E_BROWSER", "chromium")).driver(url) as browser:
        visit()
        found = errors()
        assert not found, found
        assert all(name.startswith(url) for name in js("performance.getEntriesByType('resource').map(r => r.name)"))


def complaints():
    return browser.complaints()


def errors():
    """Returns the complaints since the last call, except those about failed requests."""
    return [line for line in complaints() if line["source"] != "network"]


def script(text, *arguments):
    return browser.script(text, *arguments)


def js(expression, *arguments):
    return script(f"return {expression}", *arguments)


def find(selector):
    return browser.find(selector)


def texts(selector, attribute="textContent"):
    return js("[...document.querySelectorAll(arguments[0])].map(e => e[arguments[1]])", selector, attribute)


def until(condition):
    passing = NoAlertPresentException, StaleElementReferenceException
    return WebDriverWait(browser, int(os.environ["E2E_WAIT_SECONDS"]), 0.05, passing).until(lambda _: condition())


def sees(selector, pattern, attribute="textContent"):
    try:
        return until(lambda: re.search(pattern, "\n".join(texts(selector, attribute))))
    except TimeoutException:
        sys.exit(f"{selector} lacks {pattern}: {str(texts(selector, attribute))[:2000]} {complaints()}")


def press(label, within="body"):
    """Activates a visible button or link by keyboard."""
    def activate():
        target = js("""[...document.querySelectorAll(`${arguments[1]} :is(a, button)`)]
            .find(e => e.textContent === arguments[0] && e.checkVisibility())""", label, within)
        return target and not target.send_keys(Keys.ENTER)

    try:
        until(activate)
    except TimeoutException:
        sys.exit(f"{within} lacks {label}: {find('body').text[:2000]} {complaints()}")


def agree(question=""):
    alert = until(browser.dialog)
    assert question in alert.text, alert.text
    alert.accept()


def refuse(question):
    alert = until(browser.dialog)
    assert question in alert.text, alert.text
    alert.dismiss()


def shown(selector):
    return js("document.querySelector(arguments[0]).checkVisibility()", selector)


def enter(selector, text):
    until(lambda: shown(selector))
    find(selector).send_keys(Keys.CONTROL, "a", Keys.NULL, Keys.BACKSPACE, text)


def shortcut(keys):
    """Types wherever the focus is."""
    browser.type(keys)


def double_click(selector: str, between: Callable[[], object]) -> None:
    """The page counts the second click as that of a double click, however long `between` takes."""
    until(lambda: shown(selector))
    target = find(selector)
    target.click()
    between()
    script("arguments[0].dispatchEvent(new MouseEvent('click', {detail: 2, bubbles: true, cancelable: true}))", target)


def open_view(view, **query):
    """As from the address bar."""
    until(lambda: js("here.view"))
    arrivals = js("here.arrivals")
    browser.go(f"{url}#/{view}?{urllib.parse.urlencode(query, quote_via=urllib.parse.quote)}")
    until(lambda: js("here.arrivals") != arrivals)


@contextmanager
def late(pattern):
    """Holds back the answers to the requests whose method and path match. Yields a function that awaits one."""
    script("""const pattern = new RegExp(arguments[0]), real = call;
        const held = new Promise(resolve => { window.release = () => { call = real; resolve(); }; });
        window.answered = window.waiting = 0;
        call = (method, path, ...rest) => real(method, path, ...rest).finally(async () => {
            if (pattern.test(`${method} ${path}`)) {
                waiting++;
                await held;
                setTimeout(() => answered++);
            }
        });""", pattern)
    yield lambda: until(lambda: js("waiting"))
    script("release()")
    until(lambda: js("answered === waiting"))


def back():
    browser.back()


def reload():
    browser.reload()


def devtools(command, **parameters):
    browser.devtools(command, parameters)


def emulate(*screen):
    browser.emulate(*screen)


def picture(name, width=1400, scheme="light", height=900):
    emulate(width, height, scheme)
    script("may.admin && render(true); scrollTo(0, 0)")
    assert js("document.documentElement.scrollWidth") <= width, name
    if "PICTURES" in os.environ:
        browser.screenshot(f"{os.environ['PICTURES']}/{name}.png")
    emulate()


def pictures(name):
    picture(name)
    picture(f"{name}-phone", 360, "dark")


def kv(method, key, value=None, query=""):
    request = urllib.request.Request(f"{url}/kv/{urllib.parse.quote(key, safe='')}{query}", value, method=method)
    with urllib.request.urlopen(request) as answer:
        return answer.read()


def put(key, value=b"", query=""):
    return json.loads(kv("PUT", key, value, query))["version"]


def api(method, target, body=None, base=url, **headers):
    body = json.dumps(body).encode() if isinstance(body, dict) else body
    request = urllib.request.Request(base + target, body, {"Content-Type": "application/json"} | headers, method=method)
    with urllib.request.urlopen(request) as answer:
        return json.load(answer)


def put_all(values):
    ops = [{"op": "put", "key": key, "value": value} for key, value in values.items()]
    return [api("POST", "/batch", {"ops": ops[i:i + 1000]})["version"] for i in range(0, len(ops), 1000)][-1]


def stored(prefix):
    return {item["key"]: item["value"] for item in api("GET", f"/kv?limit=10000&prefix={prefix}")["items"]}
