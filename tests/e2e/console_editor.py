"""The visit of live_page.py that concerns the editor, differences, and what an undo selects."""

import json
import os
import random
import subprocess
import tempfile
from pathlib import Path

from selenium.webdriver.common.keys import Keys

from visitor import (agree, api, back, devtools, emulate, enter, find, js, kv, late, open_view, picture, pictures,
                     press, put, put_all, refuse, script, sees, shortcut, shown, stored, texts, until, url)

END = Keys.CONTROL + Keys.END + Keys.NULL
START = END + Keys.CONTROL + Keys.HOME + Keys.NULL  # The cursor must move, or the driver's own placing of it may win.


def open_key(key, value, query=""):
    version = put(key, value, query)
    open_view("keys", prefix="e/", key=key)
    sees("#facts", f"version {version},")
    return version


def paste(text):
    script("$('value').value = arguments[0]", text)


def write(key):
    press("Write")
    sees("#outcome", "^Written")
    return kv("GET", key, query="?raw")


def notations():
    """Lines stay lines, and an edit changes no other byte."""
    for i, (value, text) in enumerate((
            (b"[db]\r\nhost=a\r\n\tport=1", "[db]\nhost=a\n\tport=1"),
            (b"\xef\xbb\xbfa\r\nb\r\n", "\\xEF\\xBB\\xBFa\nb\n"),
            (b"a\r\nb\n\x1b[0m\tc \xc2\xa0 \\x41\r", "a\\x0D\nb\n\\x1B[0m\tc \xa0 \\x5Cx41\\x0D"),
            (b"gr\xf6\xdfe\nb", "gr\\xF6\\xDFe\nb"))):
        open_key(f"e/{i}", value)
        assert texts("#value", "value") == [text] and shown("#crlf") == (i < 2)
        find("#value").send_keys(START, "new", Keys.ENTER)
        assert write(f"e/{i}") == (b"new\r\n" if i < 2 else b"new\n") + value

    value = "a\xa0b  c\td\r\ne"
    open_key("e/composed", value.encode())
    find("#value").send_keys(START, "x")
    devtools("Input.insertText", text="é")  # As from a phone's keyboard, this makes the library read the line back.
    sees("#value", "^xé", "value")
    assert write("e/composed").decode() == "xé" + value


def typed_text():
    open_key("e/indented", b"db:\n  port: 1\n")
    find("#value").send_keys(START, Keys.DOWN, Keys.ENTER)
    assert write("e/indented") == b"db:\n\n  port: 1\n"

    """Nothing replaces it without a question."""
    put("e/other", b"other")
    open_key("e/a", b"old")
    find("#value").send_keys(END, " and 1 edit")  # Neither the digit nor the letters are shortcuts here.
    find("#key").send_keys(Keys.ENTER)
    refuse("Discard what you have typed for e/a")
    sees("#outcome", "Your text was kept")
    enter("#key", "e/other" + Keys.ENTER)
    sees("#value", "^other$", "value")
    enter("#key", "e/a" + Keys.ENTER)
    sees("#value", "^old and 1 edit$", "value")
    find("#value").send_keys(Keys.TAB)
    assert texts(":focus") == ["Read"]
    shortcut(Keys.ENTER)
    agree("Discard")
    sees("#value", "^old$", "value")


def languages():
    open_key("e/service", b"# The proxy\nlisten:\n  - port: 8080\n    tls: true\n")
    sees("#value .cm-atom", "listen")
    assert texts("#language", "value") == ["yaml"]
    press("Validate JSON")
    sees("#outcome .bad", "not valid JSON")

    value = b'{"b":[1.0,{}],"2":12345678901234567890,"b":"\\u00e9 {\\",:"}'
    open_key("e/json", value)
    sees("#value .cm-property", '"b"')
    press("Format JSON")
    formatted = '{\n  "b": [\n    1.0,\n    {}\n  ],\n  "2": 12345678901234567890,\n  "b": "\\u00e9 {\\",:"\n}'
    until(lambda: texts("#value", "value") == [formatted])
    pictures("editor")
    emulate(1366, 800)
    assert js("$('value-box').offsetHeight > 400 && $('write').getBoundingClientRect().bottom < innerHeight")
    emulate()
    find("#value").send_keys(Keys.CONTROL, "z")
    until(lambda: not js("unsaved()"))


def conflicts():
    base = json.dumps({"db": "db1", "flags": {f"flag_{i}": True for i in range(400)}, "cache": "on"})
    mine, theirs = base.replace("db1", "db2"), base.replace('"on"', '"off"').replace("flag_200", "renamed")
    open_key("e/conflict", base.encode())
    paste(mine)
    put("e/conflict", theirs.encode())
    press("Write")
    sees("#outcome mark", "^flag_200\non\nrenamed\noff\ndb1\ndb2$")
    assert len(texts("#outcome")[0]) < 2000
    pictures("merge")
    press("Merge")
    sees("#outcome mark", "^db1\ndb2$")
    assert write("e/conflict").decode() == theirs.replace("db1", "db2")

    open_key("e/lines", b"\n".join(b"a%d" % i for i in range(400)))
    paste("mine")
    put("e/lines", b"\n".join(b"b%d" % i for i in range(400)))
    press("Write")
    sees("#outcome", r"cannot be merged.*\+ b399.*\+ mine")
    assert "Merge" not in texts("#outcome button")
    press("Read their value")
    sees("#past-value [role=textbox]", "^b0\n(.*\n){398}b399$", "value")
    pictures("whole-version")
    back()
    press("Write anyway")
    sees("#outcome", "^Written")


def differences():
    draw = random.Random(1)  # A difference shows both values.
    pairs = [["".join(draw.choices("ab \n", k=draw.randrange(30))) for _ in "ab"] for _ in range(300)]
    assert js("""arguments[0].every(([a, b]) => a === b || [['del', a, b], ['ins', b, a]].every(([tag, own, other]) =>
        own.split('\\n').every(line => other.split('\\n').includes(line) ||
            [...drawDiff(a, b).querySelectorAll(tag)].some(row => row.textContent.slice(2) === line))))""", pairs)


def files(folder):
    devtools("Browser.setDownloadBehavior", behavior="allow", downloadPath=str(folder))
    old, new = (random.Random(seed).randbytes(70000) for seed in (1, 2))
    version = open_key("e/blob", old)
    assert not shown("#value")
    (folder / "new").write_bytes(new)
    find("#file").send_keys(str(folder / "new"))
    sees("#outcome", "the file's 70,000 bytes")
    assert write("e/blob") == new
    press("Download")
    until(lambda: (folder / "blob").exists() and (folder / "blob").read_bytes() == new)
    os.remove(folder / "blob")
    press("History")
    sees("#version-change", "differ in up to .*Show the differences$")
    open_view("history", key="e/blob", version=version, whole=1)
    sees("#version-head", f"Version {version}.*70,000 bytes")
    press("Download")
    until(lambda: (folder / "blob").exists() and (folder / "blob").read_bytes() == old)


def leases():
    """A write keeps the lease, also one that a conflicting write has brought."""
    def lease():
        return json.loads(kv("GET", "e/leased")).get("lease")

    open_key("e/leased", b"1", "?ttl=1h")
    first = lease()
    paste("2")
    assert write("e/leased") == b"2" and lease() == first
    paste("3")
    put("e/leased", b"theirs", "?ttl=1h")
    second = lease()
    press("Write")
    press("Write anyway")
    sees("#outcome", "^Written")
    assert lease() == second != first
    find("#keep-lease").click()
    press("Write")
    until(lambda: lease() is None)


def times_to_live():
    """A time to live serves for one write of one key, and also passes a conflict."""
    def ttl_ms():
        return api("GET", f"/leases/{json.loads(kv('GET', 'e/brief'))['lease']}")["ttl_ms"]

    open_view("keys", prefix="e/", new=1)
    enter("#key", "e/brief")
    enter("#ttl", "soon" + Keys.ENTER)
    sees("#outcome .bad", "^Not written. Give a time to live")
    enter("#ttl", "1h30m" + Keys.ENTER)
    sees("#facts", f"ends with lease {until(lambda: api('GET', '/kv?prefix=e/brief')['items'])[0]['lease']}")
    paste("kept")
    assert texts("#ttl", "value") == [""] and write("e/brief") == b"kept" and ttl_ms() == 5400000
    paste("mine")
    enter("#ttl", "2d")
    assert not shown("#leased")
    pictures("ttl")
    put("e/brief", b"theirs")
    press("Write")
    press("Write anyway")
    sees("#outcome", "^Written")
    assert ttl_ms() == 172800000
    enter("#ttl", "1m")
    open_key("e/lasting", b"")
    assert texts("#ttl", "value") == [""]


def spaces():
    put_all({"s/name": "a b", "s/name ": " a ", "s/ name": "a\xa0"})
    open_view("keys", prefix="s/")
    sees("#keys .bytes", r"^\\x20name\na\\xC2\\xA0\nname\na b\nname\\x20\n\\x20a\\x20$")
    press(r"name\x20")
    sees("#spaces", "^The key ends with a space. The value begins and ends with a space. $")
    assert texts("#value .cm-trailing") == [" "]
    picture("spaces")
    assert write("s/name ") == b" a "
    paste("a")
    enter("#key", "s/name")
    assert texts("#spaces") == [""]
    paste(" a ")


def broken_json():
    open_key("e/settings", b'{"a": 1}')
    for text in '{"a": 1,}', '"a": 1}':
        paste(text)
        press("Write")
        refuse("not valid JSON")
        sees("#outcome", "^Not written")
    assert stored("e/settings") == {"e/settings": '{"a": 1}'}
    paste("{")
    press("Write")
    agree("Write it anyway?")
    until(lambda: stored("e/settings") == {"e/settings": "{"})
    sees("#outcome", "^Written")
    paste("{{ name }}")
    find("#language").send_keys("Text")
    assert write("e/settings") == b"{{ name }}"


def exports(folder):
    """The file is what raftkv-ctl dumps, also beyond one page of a scan."""
    put_all({f"x/y/deep/{i}": "" for i in range(10001)})
    put(b"x/y/\xff", bytes(range(256)))
    put("x/y/é", '"é\n'.encode(), "?ttl=1h")
    put("x/z")
    open_view("keys", prefix="x/y/")
    press("Export")
    sees("#swept", "^Exported 10,003 keys below x/y/, 1 with a lease.$")
    until((folder / "x-y.jsonl").exists)
    script("report('swept', () => exportFolder('x/y/', 1000))")
    command = sees("#swept pre", f"^raftkv-ctl --endpoints {url} dump.*")[0]
    dumped = subprocess.check_output(["bash", "-c", f'"$RAFTKV_BIN"/{command}'])
    fields = "key", "key_base64", "value", "value_base64", "version", "lease"
    ours, theirs = ([[item.get(name) for name in fields] for item in map(json.loads, data.strip().splitlines())]
                    for data in ((folder / "x-y.jsonl").read_bytes(), dumped))
    assert ours == theirs
    both = (folder / "x-y.jsonl").read_bytes(), dumped
    ours, theirs = ([line.rpartition(b"}")[2] for line in data.split(b"\n")] for data in both)
    assert ours == theirs and ours[0] and ours[-2], "the marks of the first and the last line"
    (ours,), (theirs,) = ([item["expires"] for item in map(json.loads, data.splitlines()) if "lease" in item]
                          for data in both)
    assert abs(ours - theirs) < 30000

    # A key whose lease has ended since the scan follows its present lease, or has expired.
    # The last call lists all leases.
    script("""window.followed = null;
        (async () => {
            const ends = new Map(), keys = [];
            for (const key of ['x/y/é', 'x/gone', 'x/z'])
                keys.push(await withExpiry({key, lease: '999999999'}, ends));
            const many = new Map(Array.from({length: SINGLE_LEASES_MAX - 1}, (_, i) => [`-${i}`, 1]));
            await leaseEnd('999999999', many);
            followed = [...keys.map(item => item.expires), many.get(keys[0].lease)]
                .map(end => end ? Math.abs(Math.round((end - Date.now()) / 36e5)) : null);
        })()""")
    until(lambda: script("return followed"))
    assert script("return followed") == [1, 0, None, 1]
    open_view("keys", prefix="x/none/")
    press("Export")
    sees("#swept .bad", "^Nothing was exported: there are no keys below x/none/")


def slow_folders():
    put_all({"scratch/junk": "", "production/database": ""})
    open_view("keys", prefix="scratch/")
    sees("#keys .pick", "^junk$")
    until(lambda: js("follower.subject.endsWith(' scratch/') && follower.next"))
    put("scratch/junk")
    sees("#changes", "junk")
    with late("^GET.*prefix=production/"):
        open_view("keys", prefix="production/")
        assert "junk" not in texts("#changes")[0]
        sees("#keys", "^Reading the keys …$")
    sees("#keys .pick", "^database$")


def assert_moments(forms: dict[str, str], now: str) -> None:
    got = js("""arguments[0].map(text => {
        try { return parseMoment(text, Date.parse(arguments[1])).at; } catch { return 'refused'; } })""",
             list(forms), now)
    wrong = {typed: at for typed, at in zip(forms, got) if at != forms[typed]}
    assert not wrong, wrong


def moments():
    lines = (Path(__file__).parent.parent / "unit/base_moment.tsv").read_text().splitlines()
    examples = [line.split("\t") for line in lines if not line.startswith("#")]
    devtools("Emulation.setTimezoneOverride", timezoneId="Europe/Berlin")
    durations = {typed: meant.split()[1] for meant, typed in examples if meant.startswith("duration")}
    got = js("arguments[0].map(text => String(durationOf(text)).replace('NaN', 'refused'))", list(durations))
    assert dict(zip(durations, got)) == durations, got
    moments = {typed: meant for meant, typed in examples if not meant.startswith("duration")}
    assert_moments(moments, "2024-03-01T12:00:00Z")

    devtools("Emulation.setTimezoneOverride", timezoneId="Asia/Kolkata")
    forms = {"56": "56", "now": "0ms", "1h30m": "5400000ms", "1d": "86400000ms", "10min": "600000ms",
             "1.5 hours ago": "5400000ms", "15:00": "2027-01-02T09:30:00.000Z", "16:14:10": "2027-01-01T10:44:10.000Z",
             "9:05Z": "2027-01-02T09:05:00.000Z", "2027-01-02": "2027-01-01T18:30:00.000Z",
             "2027-01-02 15:00": "2027-01-02T09:30:00.000Z", "Dec 31 12:00": "2026-12-31T06:30:00.000Z",
             "2027-01-02T09:00:01,234567890-01:00": "2027-01-02T10:00:01.234Z",
             "2027-01-02T09:00:00+0100": "2027-01-02T08:00:00.000Z",
             "Sat Jan  2 09:00:00 UTC 2027": "2027-01-02T09:00:00.000Z",
             "Sat Jan  2 09:00:00 IST 2027": "2027-01-02T03:30:00.000Z",
             **dict.fromkeys(("", "1x", "Jan"), "refused")}
    assert_moments(forms, "2027-01-02T10:00:00Z")  # It is 15:30 there.
    assert script("""const now = Date.now(), minute = now - now % 60000, day = new Date(2025, 2, 5).getTime();
        return [minute, day].every(ms => [exactTime(ms), wallTime(ms).title].every(text => timeOf(text, now) === ms)) &&
            timeOf(wallTime(day).textContent, now) === day && timeOf(wallTime(minute).textContent, now) === minute;""")


def selections():
    """An empty selection is no success, the moment is named, and keys with leases come back on request."""
    alive, ended = (api("POST", "/leases", {"ttl": "1h"})["lease"] for _ in range(2))
    put("cfg/alive", b"1", f"?lease={alive}")
    put("cfg/ended", b"2", f"?lease={ended}")
    put("cfg/own", b"3", "?ttl=1h")
    before = put("cfg/plain", b"4")
    deleted_at = api("POST", "/batch", {"ops": [{"op": "delete", "key": key} for key in stored("cfg/")]})["timestamp"]
    api("DELETE", f"/leases/{ended}")
    open_view("keys", prefix="cfg/")
    press("Delete folder")
    sees("#swept .bad", "^Nothing was deleted")
    open_view("undo", prefix="cgf/", to="now")
    sees("#planned .bad", "^No key begins with cgf/")
    sees("#moment", r"^The moment is version \d+, at [\d-]+ [\d:.]+ \+05:30.$")
    open_view("undo", key="cfg/", to=before)
    sees("#planned .bad", "^There is no key cfg/")
    press("Compare the keys that begin with it")
    time = sees("#moment", f"version {before}, before the change at (.*).$")[1]
    assert js("timeOf(arguments[0], 0)", time) == deleted_at
    names = "3 keys left alone, each because it had a lease: cfg/alive, cfg/ended, cfg/own$"
    sees("#planned", names)
    picture("leases-left-alone")
    press("Undo 1 change")
    agree(f"to version {before}")
    sees("#undone", "^Reverted 1 key.*" + names)
    enter("#undo-ttl", "2 days" + Keys.ENTER)
    sees("#plan summary", "alive gets its lease back\n.*ended gets a new lease\n.*own gets a new lease$")
    press("Undo 3 changes")
    agree("may revive a lock")
    sees("#undone", "^Reverted 3 keys in one atomic write.$")
    assert stored("cfg/") == {"cfg/alive": "1", "cfg/ended": "2", "cfg/own": "3", "cfg/plain": "4"}
    held = [json.loads(kv("GET", f"cfg/{name}"))["lease"] for name in ("alive", "ended", "own")]
    assert held[0] == alive and [api("GET", f"/leases/{lease}")["ttl_ms"] for lease in held[1:]] == [172800000] * 2


def editing():
    notations()
    typed_text()
    languages()
    conflicts()
    differences()
    with tempfile.TemporaryDirectory() as folder:
        files(Path(folder))
        exports(Path(folder))
    leases()
    times_to_live()
    spaces()
    broken_json()
    slow_folders()
    moments()
    selections()
