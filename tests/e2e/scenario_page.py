"""Opens a page of `raftkv-check scenario --html` in Debian's Chromium. For each arrow, it prints the
nodes whose lines the arrow connects, and the text beside it."""

import sys

from report_page import find, report, right, texts

with report(sys.argv[1]) as browser:
    lines = {name.text: name.rect["x"] + name.rect["width"] / 2 for name in find(browser, ".names b")}
    for row in find(browser, "section > .row:has(.arrow)"):
        arrow, = find(row, ".arrow")
        box, kinds = arrow.rect, arrow.get_attribute("class").split()
        ends = [name for x in (box["x"], right(box)) for name in lines if abs(lines[name] - x) < 2]
        sender, receiver = ends if "right" in kinds else ends[::-1]
        print(sender, "-x" if "lost" in kinds else "->", receiver,
              " | ".join(texts(row, "span, small, p")))
    print("roles:", *texts(browser, ".card b"))
    print("prose:", *(paragraph.text for paragraph in find(browser, ".prose")))
