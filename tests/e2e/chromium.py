"""A page in Debian's chromium, for the tests that look at one."""

import os
import shutil
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

from selenium import webdriver
from selenium.webdriver.chrome.options import Options
from selenium.webdriver.chrome.service import Service
from selenium.webdriver.common.by import By

from driver import Dialog, Element

# The browser's own pages and a spare process take half of the CPU time of its start.
UNUSED_FEATURES = ("WebUIOmniboxPopup", "WebUIOmniboxAimPopup", "PreloadTopChromeWebUI", "InitialWebUI",
                   "SpareRendererForSitePerProcess")


@contextmanager
def page(path):
    options = Options()
    options.binary_location = shutil.which("chromium")
    for argument in ("--headless=new", "--disable-gpu", "--disable-dev-shm-usage", "--window-size=1400,900",
                     "--disable-quic", "--no-first-run", "--disable-background-networking",
                     "--disable-component-update", "--disable-sync", "--disable-extensions",
                     "--disable-features=" + ",".join(UNUSED_FEATURES),
                     "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1"):
        options.add_argument(argument)
    if os.geteuid() == 0:  # it refuses to start for root otherwise
        options.add_argument("--no-sandbox")
    options.accept_insecure_certs = path.startswith("https://127.0.0.1:")  # the test's own authority
    options.set_capability("goog:loggingPrefs", {"browser": "ALL"})
    browser = webdriver.Chrome(options=options, service=Service(shutil.which("chromedriver")))
    try:
        browser.get(path if "://" in path else "file://" + path)
        yield browser
        print("complaints:", len(browser.get_log("browser")))
    finally:
        browser.quit()


def emulate(browser, width=1400, height=900, scheme="light"):
    """A screen of that size, which is a phone's where it is narrow."""
    browser.execute_cdp_cmd("Emulation.setDeviceMetricsOverride",
                            {"width": width, "height": height, "deviceScaleFactor": 1, "mobile": width < 600})
    browser.execute_cdp_cmd("Emulation.setEmulatedMedia",
                            {"features": [{"name": "prefers-color-scheme", "value": scheme}]})


class Chromium:
    """driver.py describes the methods."""

    def __init__(self, browser: webdriver.Chrome) -> None:
        self.browser = browser
        self.go, self.back, self.reload = browser.get, browser.back, browser.refresh
        self.script, self.devtools = browser.execute_script, browser.execute_cdp_cmd
        self.screenshot = browser.save_screenshot

    def find(self, selector: str) -> Element:
        return self.browser.find_element(By.CSS_SELECTOR, selector)

    def type(self, keys: str) -> None:
        webdriver.ActionChains(self.browser).send_keys(keys).perform()

    def dialog(self) -> Dialog:
        return self.browser.switch_to.alert

    def complaints(self) -> list[dict[str, str]]:
        return self.browser.get_log("browser")

    def emulate(self, *screen: Any) -> None:
        emulate(self.browser, *screen)


@contextmanager
def driver(url: str) -> Iterator[Chromium]:
    with page(url) as browser:
        yield Chromium(browser)
