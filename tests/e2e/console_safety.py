"""The visit of live_page.py in which no edit may be lost, repeated or misreported. It begins with an empty store."""

import json
import tempfile
from pathlib import Path

from selenium.webdriver.common.keys import Keys

from console_editor import END, START, open_key, paste, write
from console_keys import ROWS
from visitor import (agree, api, back, devtools, double_click, enter, find, js, kv, late, open_view, pictures, press,
                     put, put_all, refuse, script, sees, shortcut, shown, stored, texts, until)


def item(key: str) -> dict:
    return json.loads(kv("GET", key))


def lose_answer(resent: bool = False) -> None:
    """The next change reaches the node, but its answer is lost. A browser may then send it again by itself."""
    script("""const real = fetch, resent = arguments[0];
        window.fetch = async (url, options) => {
            if (!options.method || options.method === 'GET')
                return real(url, options);
            window.fetch = real;
            await real(url, options);
            return resent ? real(url, options) : Promise.reject(new TypeError('lost'));
        };""", resent)


def open_followed(key: str, value: bytes, query: str = "") -> None:
    open_key(key, value, query)
    until(lambda: js("follower.subject.endsWith(' e/') && follower.next"))


def change(key: str, value: bytes) -> None:
    """Somebody else writes the open key, and the editor follows."""
    sees("#facts", f"version {put(key, value)},")


def young_cluster() -> None:
    """Neither a default nor a link leads to an undo that deletes everything."""
    put("first", b"1")
    put_all({"second": "2", "third": "3"})
    open_view("keys")
    press("Compare and undo")
    sees("#past td:last-child", "^written second, written third\nwritten first$")
    assert texts("#undo-to", "value") == [""] and len(texts("#past time")) == 2
    enter("#undo-to", "10m" + Keys.ENTER)
    sees("#planned", "reach back|None of these keys existed")
    assert not texts("#planned a") and not texts("#chosen button")
    find("#past tr:last-child a").click()
    sees("#planned", "3 created.*None of these keys existed")
    sees("#chosen", "^You have chosen 0 of 3 keys.$")
    find("#plan [aria-label='Undo second']").click()
    pictures("choice")
    press("Undo 1 change")
    agree("This deletes 1 key.")
    sees("#past td:last-child", "^deleted second\n")
    assert stored("") == {"first": "1", "third": "3"}


def chosen_keys() -> None:
    """The list reaches back past the changes of other keys, and the filter reaches keys that are not shown."""
    old = {f"c/{i:03}": "old" for i in range(120)}
    put_all(old)
    put_all(dict.fromkeys(old, "new"))
    for i in range(60):
        put("c/000" if i < 20 else "other", b"new")
    open_view("undo", prefix="c/")
    sees("#past td:last-child", "^(written c/000\n?){20}$")
    press("Next")
    sees("#past td:last-child", "^(written c/000, .* and 117 more keys\n?){2}$")
    find("#past a").click()
    sees("#chosen", "120 of 120")
    press("Choose none")
    enter("#plan-filter", "c/11")
    press("Choose all")
    find("#plan [aria-label='Undo c/119']").click()
    press("Undo 9 changes")
    agree()
    sees("#undone", "^Reverted 9 keys in one atomic write.$")
    assert [key for key, value in stored("c/").items() if value == "old"] == [f"c/11{i}" for i in range(9)]


def older_copies(folder: Path) -> None:
    copy = "a: 1\nb: 2\n"
    (folder / "copy").write_text(copy)
    for bring in lambda: paste(copy), lambda: find("#file").send_keys(str(folder / "copy")):
        open_followed("e/copied", b"a: 0\nb: 2\n")
        change("e/copied", b"a: 0\nb: 3\n")
        change("e/copied", b"a: 0\nb: 4\n")
        bring()
        sees("#value", "a: 1", "value")
        press("Write")
        sees("#outcome", "^Conflict, not written")
        press("Merge")
        assert write("e/copied") == b"a: 1\nb: 4\n"
        open_view("keys")
    open_followed("e/copied", b"a: 0\nb: 2\n")  # The copy is from between two changes that cancel each other.
    change("e/copied", b"a: 0\nb: 3\n")
    change("e/copied", b"a: 0\nb: 2\n")
    paste("a: 1\nb: 3\n")
    press("Write")
    sees("#outcome", "^Conflict, not written")
    press("Write anyway")
    sees("#outcome", "^Written")

    press("History", "#key-actions")  # Their change comes while another view is shown.
    until(lambda: shown("#history-view"))
    put("e/copied", b"a: 1\nb: 4\n")
    back()
    sees("#elsewhere", "^The key has changed")
    paste("a: 2\nb: 3\n")
    press("Write")
    press("Merge")
    assert write("e/copied") == b"a: 2\nb: 4\n"


def repeated_writes() -> None:
    open_followed("e/once", b"0")
    paste("1")
    double_click("#write", lambda: sees("#outcome", "^Written"))
    assert texts("#outcome")[0].startswith("Written") and item("e/once")["writes"] == 2
    paste("2")
    with late("^PUT") as wait:
        press("Write")
        wait()
        press("Write")
    sees("#outcome", "^Written")
    assert item("e/once")["writes"] == 3

    for writes, ttl in (4, ""), (5, "1h"):
        paste(str(writes))
        enter("#ttl", ttl)
        lose_answer()
        press("Write")
        sees("#outcome", "may still take effect")
        sees("#elsewhere", "the value that you have sent")
        press("Write")
        sees("#outcome", f"^Written: a majority has version {item('e/once')['version']} ")
        assert item("e/once")["writes"] == writes
    sees("#facts", f"lease {item('e/once')['lease']}")

    paste("mine")  # The retry learns of its own success although the key has changed again.
    lose_answer()
    press("Write")
    sees("#outcome", "may still take effect")
    put("e/once", b"theirs")
    press("Write")
    sees("#outcome", "^Written")
    sees("#elsewhere", "changed")
    assert stored("e/once") == {"e/once": "theirs"}

    open_followed("e/left", b"0")  # The write of another key comes before the retry.
    paste("1")
    lose_answer()
    press("Write")
    sees("#outcome", "may still take effect")
    open_key("e/between", b"0")
    write("e/between")
    press("e/left", "#drafts")
    sees("#resumed", "may have taken effect")
    sees("#elsewhere", "the value that you have sent")
    assert write("e/left") == b"1" and item("e/left")["writes"] == 2

    open_followed("e/further", b"0")  # The user's own lost write is no conflict.
    paste("1")
    lose_answer()
    press("Write")
    sees("#outcome", "may still take effect")
    paste("2")
    assert write("e/further") == b"2"
    lose_answer()
    for outcome in "may still take effect", "^Deleted":
        press("Delete")
        agree()
        sees("#outcome", outcome)
    assert texts("#value", "value") == [""]

    put_all({"d/a": "", "d/b": ""})
    open_view("keys", prefix="d/")
    lose_answer(resent=True)
    press("Delete folder")
    agree()
    sees("#swept", "^Deleted 2 keys")
    press("Undo", "#swept")
    lose_answer(resent=True)
    press("Undo 2 changes")
    agree()
    sees("#undone", "^Reverted 2 keys in one atomic write.$")


def tokens() -> None:
    def count() -> int:
        return len(api("GET", "/tokens?user=ann")["tokens"])

    def reopen() -> None:
        open_view("users")
        open_view("users", user="ann")

    open_view("users")
    lose_answer()
    enter("#new-user", "ann" + Keys.ENTER)
    sees("#added", "may still take effect")
    press("Add user")
    sees("#added", "earlier attempt may have taken effect")
    press("ann")
    double_click("#add-token button", lambda: sees("#new-token", "rkv_"))
    press("Create token")
    refuse("create another one")
    enter("#password", "a password" + Keys.ENTER)
    sees("#managed", "password was set")
    assert count() == 1 and "rkv_" in texts("#new-token")[0]

    reopen()
    with late("^POST tokens") as wait:
        press("Create token")
        wait()
        press("Create token")
    sees("#new-token", "rkv_")
    assert count() == 2
    reopen()
    with late("^POST tokens") as wait:  # Nobody will see this one.
        press("Create token")
        wait()
        press("Keys", "#tabs")
    until(lambda: count() == 2)


def fields() -> None:
    open_key("e/fields", b'{\n"a": 1,\n"b": 2,\n"c": 3\n}')
    paste('{\n"port": 1,\n"a": 1,\n"b": 2,\n"c": 3\n}')
    put("e/fields", b'{\n"a": 1,\n"b": 2,\n"port": 2,\n"c": 3\n}')
    press("Write")
    sees("#outcome", "cannot be merged, because both concern the field port")
    assert "Merge" not in texts("#outcome button")
    press("Write anyway")
    sees("#outcome", "^Written")


def leases() -> None:
    put("e/next", b"theirs", "?ttl=1h")
    open_followed("e/detached", b"mine", "?ttl=1h")
    sees("#facts", r"expires in (59|60) min \(")
    find("#keep-lease").click()
    enter("#key", "e/next")
    press("Write")
    press("Write anyway")
    sees("#outcome", "^Written")
    assert "lease" in item("e/next") and texts("#keep-lease", "checked") == [True]
    put("e/next", b"brief", "?ttl=1s")
    sees("#elsewhere", "^The key expired")
    sees("#facts", r"lease \d+ has ended")
    press("Read")
    sees("#outcome", "^There is no such key.$")
    assert texts("#value", "value") == [""] and texts("#facts") == [""]


def drafts() -> None:
    for key in "e/d1", "e/d2":
        open_key(key, b"stored")
        paste("draft")
    enter("#key", "e/missing" + Keys.ENTER)
    sees("#outcome", "^There is no such key.$")
    assert texts("#value", "value") == [""] and texts("#drafts a") == ["e/d1", "e/d2"]
    pictures("drafts")
    put("e/d2", b"later")
    press("e/d2", "#drafts")
    sees("#resumed", r"^This is your draft of \d")
    sees("#elsewhere", "changed after you read it")
    press("Discard draft")
    agree("e/d2")
    sees("#value", "^later$", "value")
    press("Discard", "#drafts")
    agree("e/d1")
    assert not shown("#kept") and texts("#resumed") == [""] and not js("unfinished()")


def typing() -> None:
    open_followed("e/cursor", b"one\ntwo\nthree")
    find("#value").send_keys(START, Keys.DOWN, Keys.RIGHT)
    change("e/cursor", b"zero\none\ntwo\nfour")
    shortcut("X")
    assert write("e/cursor") == b"zero\none\ntXwo\nfour"

    for i, space in enumerate(("\t", "\xa0", "\t\t")):
        open_key(f"e/accent{i}", f"a{space}".encode())
        find("#value").send_keys(START, END)
        # In Firefox, the library sets the cursor again after 20 ms.
        until(lambda: not js("valueField.reader.gracePeriod"))
        devtools("Input.imeSetComposition", text="´", selectionStart=1, selectionEnd=1)
        devtools("Input.insertText", text="é")
        script("$('write').click()")  # This does not leave the library the time to read the page.
        sees("#outcome", "^Written")
        assert stored(f"e/accent{i}") == {f"e/accent{i}": f"a{space}é"}


def searches() -> None:
    long = "n" * 300 + "Needle"
    put_all({"s/a": "x" * 5000 + "a needle<b>", "s/b": "hay", f"s/{long}": ""})
    open_view("keys", prefix="s/", contains="needle")
    sees("#searched", "the names, but not the values, of the keys that begin with s/ for needle")
    sees(ROWS, f"^{long}$")
    find("#in-values").click()
    sees("#keys mark", "^needle\nNeedle$")
    sees("#searched", "names and values")
    press(long)
    sees("#editing", f"^{long}$")
    assert js("[...document.querySelectorAll('#keys :has(> mark)')].every(e => e.scrollWidth <= e.clientWidth)")
    pictures("matches")
    press("Delete")
    agree(long)
    sees("#keys caption", "^1 of 2 keys match.$")
    enter("#key", "s/new")
    for value, rows in ("é needle", "^a\nnew$"), ("hay", "^a$"):
        paste(value)
        write("s/new")
        sees(ROWS, rows)
    sees("#keys caption", "^1 of 3 keys match.$")


def refusals() -> None:
    open_view("keys", prefix="r/", new=1)
    press("Write")
    refuse("r/ ends with a slash")
    sees("#outcome", "^Not written")
    assert stored("r/") == {}
    press("Write")
    agree()
    sees("#outcome", "^Written")
    enter("#key", "r/large")
    for lines, ttl in (1100, ""), (1100, "1h"), (3400, "1h"):
        script("$('value').value = ('x'.repeat(999) + '\\n').repeat(arguments[0])", lines)
        enter("#ttl", ttl)
        press("Write")
        sees("#outcome", f"^Not written. The value has {lines * 1000:,} bytes, and the limit is 1,048,576 bytes.$")
        script("retract('outcome')")
    paste("")


def safety() -> None:
    young_cluster()
    chosen_keys()
    with tempfile.TemporaryDirectory() as folder:
        older_copies(Path(folder))
    repeated_writes()
    tokens()
    fields()
    leases()
    drafts()
    typing()
    searches()
    refusals()
