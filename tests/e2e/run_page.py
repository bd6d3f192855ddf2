"""Looks at a page of `raftkv-check run --report` in Debian's chromium, and says what is there."""

import sys

from report_page import find, report, right, tell_curves, texts

with report(sys.argv[1]) as browser:
    tell_curves(browser)
    curve = find(browser, "polyline")[0].rect
    assert curve["width"] > 500 and curve["height"] > 20, curve

    # (from, to, number, lane), in the order of time
    bars = sorted((bar.rect["x"], right(bar.rect), int(*texts(bar, "i")), *texts(lane, "b"))
                  for lane in find(browser, ".lane") for bar in find(lane, "span:has(i)"))
    leaders = [bar for bar in bars if bar[3].endswith(" leads")]
    faults = [bar for bar in bars if bar not in leaders]
    rows = [texts(row, "td") for row in find(browser, "table tr")[1:]]
    lefts = [band.rect["x"] for band in find(browser, ".band")]
    print("bands as faults:", len(rows) > 0 and lefts == [bar[0] for bar in faults])
    print("in order of time:", lefts == sorted(lefts))
    print("named:", [bar[2:] for bar in faults] == [(int(row[0]), row[1]) for row in rows])

    terms = {bar[2] for bar in leaders}
    changes = sum(row[5].startswith("after") for row in rows)
    print("a leader for each term:", len({bar[2:] for bar in leaders}) == len(terms) > changes)
    assert sum(bar[1] - bar[0] for bar in leaders) > 50, leaders
