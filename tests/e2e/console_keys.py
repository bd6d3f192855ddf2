"""The visits of live_page.py that concern keys, their past, and leases."""

import json
import re
import subprocess
import threading

from selenium.webdriver.common.keys import Keys

from visitor import (agree, api, back, emulate, enter, find, js, kv, late, open_view, picture, pictures, press, put,
                     put_all, reload, script, sees, shortcut, stored, texts, until, url)

ROWS = "#keys .pick"
MARKUP = "</script><img src=x onerror=\"document.title='run'\">"


def odd_keys():
    """What is opened, found again by its URL and written stays the same."""
    odd = {MARKUP.encode(): MARKUP.encode(), b"..": b"dots", b"\xff\x00\\x41\\X41": bytes(range(256)),
           "a\u202eb".encode(): b"C:\\XFER\r\n", "é +&#?%=".encode(): b"C:\\x41\n", b"\xfe" * 4096: b""}
    for key, value in odd.items():
        put(key, value)
    sees("#logs", "put </script><img")
    open_view("keys", flat=1)
    until(lambda: len(texts(ROWS)) == len(odd))
    assert {MARKUP, r"a\xE2\x80\xAEb"} < set(texts(ROWS))
    for i, key in enumerate(sorted(odd)):
        find(f"#keys tr:nth-of-type({i + 2}) a").send_keys(Keys.ENTER)
        if key == b"..":
            reload()
        sees("#facts", f"^{len(odd[key])} bytes")
        press("Write")
        version = int(sees("#outcome", r"Written: a majority has version (\d+)")[1])
        assert json.loads(kv("GET", key))["version"] == version and kv("GET", key, query="?raw") == odd[key], key
    press("History")
    sees("#versions td", "written\n(.*\n){3}created")
    pictures("long-key")
    for view, name in ("history", "key"), ("undo", "prefix"), ("leases", "lease"), ("users", "user"), ("keys", "key"):
        open_view(view, **{name: MARKUP})
    sees("#value", "<img", "value")
    assert not texts("img") and js("document.title").endswith("Keys · RaftKV")
    pictures("odd-keys")
    open_view("constructor")
    sees("#no-view", "no such view")


def late_answers():
    with late("limit=1&"):
        enter("#key", "..")
        press("Read")
        enter("#value", "typed")
    sees("#outcome", "you have typed since")
    assert texts("#value", "value") == ["typed"]


def late_writes():
    """The answer for one key neither acts on another, nor takes away what was typed."""
    def edit(key):
        press(key, "#keys")
        sees("#value", f"^old {key}$", "value")
        enter("#value", f"mine {key}")

    put_all({f"late/{key}": f"old {key}" for key in "abc"})
    open_view("keys", prefix="late/")
    edit("a")
    put("late/a", b"theirs")
    with late("^GET.*late/a%00$") as wait:
        press("Write")
        wait()
        edit("b")
        put("late/b", b"theirs")
        press("Write")
        sees("#outcome", "mine b")
    press("Write anyway")
    sees("#outcome", "Written")
    assert stored("late/") == {"late/a": "theirs", "late/b": "mine b", "late/c": "old c"}

    undo = find("#outcome a").get_property("hash")
    put("late/b", b"later")
    sees("#elsewhere", "this is its new value")  # The link goes away, but it may be open in another window.
    script("location.hash = arguments[0]", undo)
    sees("#plan summary", "left alone: it has a later change")
    press("Compare")
    with late("^PUT") as wait:
        press("Undo 1 change")
        agree()
        wait()
        back()
        back()
        until(find("#keys").is_displayed)
    script("history.forward()")
    sees("#undone", "^Reverted 1 key")
    until(find("#undone").is_displayed)
    back()

    edit("c")
    with late("^PUT") as wait:
        press("Write")
        wait()
        enter("#value", "more")
        press("b", "#keys")
        sees("#editing", "^b$")
    back()
    sees("#value", "^more$", "value")
    enter("#key", "late/b" + Keys.ENTER)
    sees("#editing", "^b$")
    back()
    sees("#value", "^more$", "value")
    for key in "ca":  # Reading a key again gives up its text, so that the page can be left.
        press(key, "#keys")
        sees("#editing", f"^{key}$")
        press("Read")
        agree("Discard")
        until(lambda: not js("unsaved()"))


def conflicts():
    """The editor never replaces or deletes a value that it has not shown."""
    open_view("keys")
    late_answers()
    enter("#key", ".")
    press("Read")
    sees("#outcome", "no such key")
    enter("#key", "..")
    press("Delete")
    agree("Delete the key .. in the cluster at 127.0.0.1")
    sees("#outcome", "Conflict, not deleted: the key already exists")
    press("Delete anyway")
    sees("#outcome", "Deleted")

    put("c", b"first")
    enter("#key", "c")
    enter("#value", "mine")
    press("Write")
    sees("#outcome", "Conflict, not written: the key already exists")
    press("Read")
    sees("#facts", "^5 bytes")
    read = put("c", b"second")
    sees("#value", "^second$", "value")
    enter("#value", "mine")
    other = put("c", b"other")
    sees("#elsewhere", "changed after you read it")
    press("a\\xE2\\x80\\xAEb")  # What was typed survives a look at another key.
    sees("#facts", "^9 bytes")
    back()
    sees("#value", "^mine$", "value")
    press("Write")
    sees("#outcome", f"Conflict, not written: .*version {other}, expected {read}"
                     ".*Their change- second\\+ otherYour change- second\\+ mine")
    pictures("conflict")
    press("Delete")
    agree()
    sees("#outcome", "Conflict, not deleted")
    assert stored("c") == {"c": "other"}
    find("#value").send_keys(Keys.CONTROL, Keys.ENTER)
    press("Write anyway")
    sees("#outcome", "Written")
    assert stored("c") == {"c": "mine"}
    enter("#value", r"a\b\x")
    find("#escapes").click()
    assert texts("#value", "value") == [r"a\b\x5Cx"]
    enter("#value", r"a\x0Db")
    find("#escapes").click()
    assert texts("#escapes", "checked") == [True] and texts("#value", "value") == [r"a\x0Db"]
    kv("DELETE", "c")
    press("Write")
    sees("#outcome", "the key was deleted after you read it")


def folders():
    put_all({f"p/{i:02}": f"value {i}" for i in range(52)} | {f"p/03/{i:02}": "v" for i in range(60)} | {"p/030": "v"})
    first_page = "^00\n01\n02\n03\n03/\n030\n(.*\n){43}47$"
    open_view("keys")
    press("p/")
    sees(ROWS, first_page)
    picture("folders")
    press("Next")
    sees(ROWS, "^48\n49\n50\n51$")
    press("Previous")
    sees(ROWS, first_page)
    shortcut("jjjj" + Keys.DOWN)
    for method, rows in ("PUT", "^00\n000\n"), ("DELETE", first_page):  # The focus stays with its key.
        kv(method, "p/000")
        sees(ROWS, rows)
        assert texts(":focus") == ["03/"]
    shortcut(Keys.ENTER)
    sees(ROWS, "^00\n(.*\n){48}49$")
    sees("#crumbs", "^Keys › p/ › 03/$")
    back()
    sees(ROWS, first_page)
    shortcut("/3/1" + Keys.ENTER)
    sees(ROWS, "^03/10\n(.*\n){8}03/19$")
    find("#in-values").click()
    enter("#contains", "VALUE 5" + Keys.ENTER)
    sees(ROWS, "^05\n50\n51$")
    sees("#keys caption", "^3 of 113 keys match.$")
    assert "Delete folder" not in texts("#folder-actions > *")
    pictures("search")

    emulate(360, 800)  # A narrow window shows the list or the key.
    press("50")
    sees("#value", "^value 50$", "value")
    assert not find("#keys").is_displayed()
    shortcut("u")
    assert find("#keys").is_displayed() and not find("#editor").is_displayed() and texts(":focus") == ["50"]
    emulate()
    shortcut("u")
    sees(ROWS, "\np/\n")

    for name in "abc":
        put(f"large/{name}", b"x" * 600000)
    open_view("keys", prefix="large/")
    sees("#keys td", "^a\nx+…\n.*\nb\nnot loaded\n.*\nc\nnot loaded\n")


def following():
    open_view("keys", prefix="f/")
    until(lambda: js("follower.subject.endsWith(' f/') && follower.next"))
    put("other")
    put("f/<b>", b"1")
    sees("#keys td", "^<b>\n1\n")
    put("f/<b>", b"2", "?ttl=1s")
    sees("#changes td", r"^f/<b>\nexpired\n.+\nf/<b>\nwritten\n.+\nf/<b>\nwritten\n.+$")
    sees("#keys caption", "There are no keys")

    find("#follow").click()  # The watch resumes at its position, so nothing is missed or repeated.
    until(lambda: js("!follower.source"))
    put("f/a")
    find("#follow").click()
    sees("#changes td", r"^f/a\nwritten\n.+\nf/<b>\nexpired")
    js("watchFailed({message: 'the connection was lost'})")
    kv("DELETE", "f/a")
    sees("#changes td", r"^f/a\ndeleted\n.+\nf/a\nwritten\n.+\nf/<b>\nexpired")

    js("(closeWatch(), follower.next = 1)")  # This position is older than the history.
    sees("#changes td", "^Some changes are left out here.\nf/a\n")
    until(lambda: js("follower.next > 1"))

    find("#follow").click()
    until(lambda: js("!follower.source"))
    for length in 1, 250:  # The second batch is more than the page reads in a second.
        put_all({f"f/many/{n:03}{'x' * length}": "" for n in range(1000)})
    put("f/last", b"after the flood")
    find("#follow").click()
    sees("#changes td", "^Some changes are left out here.\nf/many/999")
    sees("#keys td", "^last\nafter the flood\n")
    until(lambda: js("follower.next"))
    put("f/later")
    sees("#changes td", r"^f/later\nwritten\n.+\nSome changes")
    picture("following")


def history():
    """The key `old` was written before the history began."""
    open_view("history", key="old")
    sees("#versions td", "^\\d+\n.*\noldest known\nbefore the history$")
    kv("DELETE", "old")
    sees("#versions td", "^\\d+\n.*\ndeleted\nno key\n\\d+\n.*\noldest known\nbefore the history$")
    press("Undo this change")
    press("Undo 1 change")
    agree("Revert 1 key in the cluster")
    sees("#undone", "^Reverted 1 key in one atomic write.$")
    assert stored("old") == {"old": "before the history"}

    config = "host: db\nuser: app\nport: 5432\nssl: on\nname: größe\npool: {}\ntimeout: 5s"
    versions = [put("cfg/db", config.format(i).encode()) for i in range(22)]
    open_view("history", key="cfg/db")
    sees("#version .diff > *", "^  ⋮\n  ssl: on\n  name: größe\n- pool: 20\n\\+ pool: 21\n  timeout: 5s$")
    pictures("history")
    press("Next")
    sees("#versions .pick", f"^{versions[1]}\n{versions[0]}$")
    press(str(versions[0]))
    sees("#version ins", "^\\+ host: db")
    press("Return to this version")
    sees("#plan mark", "^0\n21$")


def undoing():
    ended, kept = (api("POST", "/leases", {"ttl": "1h"})["lease"] for _ in range(2))
    put("app/ended", b"old", f"?lease={ended}")
    put("app/kept", b"old", f"?lease={kept}")
    before = put_all({f"app/{name}": "old" for name in ("changed", "deleted", "raced", "same", "taken")})
    api("DELETE", f"/leases/{ended}")
    kv("DELETE", "app/deleted")
    kv("DELETE", "app/taken")
    put("app/taken", b"holder", "?ttl=1h")
    put("app/kept", b"new", f"?lease={kept}")
    put_all({"app/changed": MARKUP, "app/created": "new", "app/raced": "new", "app/same": "old"})
    open_view("keys", prefix="app/")
    press("Compare and undo")
    enter("#undo-to", "1" + Keys.ENTER)
    sees("#planned", "does not reach back that far. Choose a later moment")
    enter("#undo-to", f"{before}{Keys.ENTER}")
    sees("#plan summary", "^changedapp/changed\ncreatedapp/created\ndeletedapp/deleted\n"
                          "deletedapp/ended left alone: it had a lease\nchangedapp/kept\nchangedapp/raced\n"
                          "changedapp/taken left alone: it has a lease$")
    assert not texts("img")
    pictures("undo")
    put("app/raced", b"later")
    press("Undo 5 changes")
    agree()
    sees("#undone", "^Reverted 4 keys in one atomic write.Skipped 1 key that changed after the comparison: app/raced"
                    "1 key left alone, because it had a lease: app/ended.*it has a lease: app/taken$")
    assert stored("app/") == {"app/changed": "old", "app/deleted": "old", "app/kept": "old", "app/raced": "later",
                              "app/same": "old", "app/taken": "holder"}
    assert json.loads(kv("GET", "app/kept"))["lease"] == kept

    many = {f"many/{i}": str(i) for i in range(1100)}
    put_all(many)
    open_view("keys", prefix="many/")
    press("Delete folder")
    agree("Delete 1,100 keys below many/")
    sees("#swept", "^Deleted 1,100 keys below many/")
    later = {"many/999": "later", "many/new": "later"}
    put_all(later)
    press("Keys", "#crumbs")
    press("Undo", "#swept")
    sees("#plan summary", "^changedmany/999 left alone: it has a later change\ncreatedmany/new left alone")
    pictures("undo-folder")
    press("Undo 1,099 changes")
    agree()
    sees("#undone", "^Reverted 1,099 keys in 2 transactions, so not atomically.2 keys left.*many/999, many/new$")
    assert stored("many/") == many | later

    prefix = "it's $(a) é/"
    before = put(f"{prefix}!")
    put_all({f"{prefix}{i}": "" for i in range(5001)})
    open_view("undo", prefix=prefix, to=before)
    sees("#planned", "too much for the console")
    pictures("undo-large")
    words = texts("#planned pre")[0] + " " + js(r"shellWord('\xff\n\'a')")
    assert subprocess.check_output(["bash", "-c", f"printf '%s|' {words}"]) == \
        f"raftkv-ctl|--endpoints|{url}|revert|--prefix|{prefix}|--to|{before}|".encode() + b"\xff\n'a|"
    assert not texts("#chosen button")


def locks():
    lock, absent = "/kv/locks%2Freport?ttl=10m", {"If-None-Match": "*"}
    press("Leases and locks")
    sees("#leases", "There are no leases")
    held = api("PUT", lock, MARKUP.encode(), **absent)
    waiter = threading.Thread(target=api, args=("PUT", f"{lock}&wait=5m", b"worker 2"), kwargs=absent, daemon=True)
    waiter.start()
    shared = api("POST", "/leases", {"ttl": "72h"})["lease"]
    for key in "%FF", "service/a", "service/b", "service/c":
        api("PUT", f"/kv/{key}?lease={shared}", b"10.0.0.7:80")
    api("POST", "/leases", {"ttl": "10m"})
    sees("#leases td", f"^locks/report\n{re.escape(MARKUP)}\n1 client ●\n\\d+ min of 10 min\n{held['lease']}\n"
                       f"service/a\n10.0.0.7:80\nnobody\n3 d of 3 d\n{shared}\n(.*\n){{6}}and more keys\nno keys\n")
    sees("#leases caption", "^3 leases, and 1 client waiting")
    assert not texts("img")
    pictures("locks")
    press(held["lease"])
    press("Revoke lease")
    agree()
    sees("#revoked", "1 key deleted")
    waiter.join()
    back()
    sees("#leases td", "locks/report\nworker 2\nnobody\n")
    press("and more keys")
    sees("#leases .pick", r"^service/a\nservice/b\nservice/c\n\\xFF$")
    back()
    last = [api("POST", "/leases", {"ttl": "1h"})["lease"] for _ in range(18)][-1]
    press("Next")
    sees("#leases td", f"^no keys\n.*\n{last}$")
    press("Previous")
    sees("#leases td", "^service/a")


def lookups():
    open_view("keys")
    assert "Secondary indexes" not in texts("#folder-actions a")
    put_all({f"u/{i:02}": json.dumps({"age": i, "name": "<img src=x>&é"}) for i in range(52)})
    api("PUT", "/indexes/age", {"prefix": "u/", "path": "/age", "type": "number"})
    api("PUT", "/indexes/name", {"prefix": "u/", "path": "/name"})
    press("Secondary indexes")
    sees("#index option", "^age\nname$")
    sees("#indexed", "^The numbers at /age in the values of the keys that begin with u/")
    enter("#from", "old" + Keys.ENTER)
    sees("#found caption", "must be a number")
    enter("#from", "9")
    enter("#to", "10" + Keys.ENTER)
    sees("#found a", "^u/09\nu/10$")
    pictures("lookup")
    find("#index").send_keys("name")
    find("#to").clear()
    enter("#from", "<img src=x>&é" + Keys.ENTER)
    sees("#found a", "^u/00\n(.*\n){48}u/49$")
    press("Next")
    sees("#found a", "^u/50\nu/51$")
    press("u/51")
    sees("#value", '"age": 51', "value")
    back()
    press("Previous")
    sees("#found a", "^u/00")
    assert not texts("img")
