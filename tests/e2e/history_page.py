"""Looks at a page of `raftkv-check history --html` in Debian's chromium, and says what is there."""

import sys

from selenium.webdriver.common.action_chains import ActionChains

from report_page import find, on_phone, report, rgb, right, texts

with report(sys.argv[1]) as browser:
    print(*texts(browser, "#why"))
    print("proof:", "; ".join(texts(browser, ".proof .op > code")))
    bars = find(browser, ".all .op")
    print(f"bars {len(bars)}, fits {len(find(browser, '.all .fits'))}, "
          f"shows {len(find(browser, '.all .shows'))}")
    assert browser.execute_script(
        "return [...document.querySelectorAll('.op')].every(b => b.scrollWidth <= b.clientWidth)"
    ), "a text is wider than its bar"

    bad, = find(browser, ".all .impossible")
    red, green, blue = rgb(bad)
    last = all(right(bar.rect) <= bad.rect["x"] for bar in bars[-10:] if bar != bad)
    print(f"impossible: line {bad.get_attribute('data-line')}, "
          f"{'red' if red > 180 and green < 80 and blue < 80 else 'not red'}, "
          f"{'right of all that returned before' if last else 'in the wrong place'}")

    details, = find(bad, "span")
    print("hidden before:", not details.is_displayed())
    ActionChains(browser).move_to_element(bad).perform()
    print(details.text)

    on_phone(browser)
    places = [bar.rect for bar in find(browser, ".time .impossible")]
    assert places[0]["y"] < 750 and all(0 <= p["x"] and right(p) <= 390 for p in places), \
        f"the page does not open at the violation: {places}"
