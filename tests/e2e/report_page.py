"""What all reports share, looked at in Debian's chromium. As a program: a page of raftkv-bench."""

import sys
from contextlib import contextmanager

from selenium.webdriver.common.by import By

from chromium import page


def find(parent, selector):
    return parent.find_elements(By.CSS_SELECTOR, selector)


def texts(parent, selector):
    return [element.get_attribute("textContent") for element in find(parent, selector)]


def rgb(element):
    colour = element.value_of_css_property("background-color")
    return [int(part) for part in colour.split("(")[1].rstrip(")").split(",")[:3]]


def right(rect):
    return rect["x"] + rect["width"]


def on_phone(browser):
    browser.execute_cdp_cmd("Emulation.setDeviceMetricsOverride",
                            {"width": 390, "height": 800, "deviceScaleFactor": 1, "mobile": True})
    browser.refresh()


@contextmanager
def report(path):
    """Fails unless the page has a date, a dark and a light form, and the width of a phone."""
    with page(path) as browser:
        print("title:", *texts(browser, "h1"))
        print("result:", *texts(browser, "#verdict"))
        print("command:", *texts(browser, "#command"))
        age_ms = browser.execute_script("return Date.now() - Date.parse(arguments[0] + 'Z')",
                                        *texts(browser, "time"))
        assert 0 <= age_ms < 30 * 60 * 1000, age_ms
        for scheme in ("dark", "light"):
            browser.execute_cdp_cmd("Emulation.setEmulatedMedia",
                                    {"features": [{"name": "prefers-color-scheme", "value": scheme}]})
            assert (max(rgb(find(browser, "body")[0])) < 128) == (scheme == "dark"), scheme
        yield browser
        on_phone(browser)
        width = browser.execute_script("return document.documentElement.scrollWidth")
        assert width == 390, f"{width} pixels wide on a phone"


def tell_curves(browser):
    for plot in find(browser, ".plot"):
        box, curves = plot.rect, [curve.rect for curve in find(plot, "polyline")]
        inside = all(box["x"] - 2 <= c["x"] and right(c) <= right(box) + 2 and box["y"] - 2 <= c["y"]
                     and c["y"] + c["height"] <= box["y"] + box["height"] + 2 for c in curves)
        print(plot.get_attribute("aria-label") + ":",
              "in the chart" if curves and inside else f"{curves} in {box}")


if __name__ == "__main__":
    with report(sys.argv[1]) as bench:
        tell_curves(bench)
