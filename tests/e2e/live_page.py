"""Uses the live page in Debian's chromium as a person does: live_page.py VISIT URL [ARGUMENT].

With PICTURES, a directory, it leaves screenshots there.
"""

import base64
import json
import os
import re
import signal
import sys
import threading
import urllib.parse
import urllib.request

from selenium.common.exceptions import TimeoutException
from selenium.webdriver.common.by import By
from selenium.webdriver.common.keys import Keys
from selenium.webdriver.support.wait import WebDriverWait

from chromium import emulate, page

visit, url = sys.argv[1:3]


def find(selector):
    return browser.find_element(By.CSS_SELECTOR, selector)


def texts(selector, attribute="textContent"):
    return browser.execute_script("return [...document.querySelectorAll(arguments[0])].map(e => e[arguments[1]])",
                                  selector, attribute)


def until(condition):
    return WebDriverWait(browser, int(os.environ["E2E_WAIT_SECONDS"]), 0.1).until(lambda _: condition())


def sees(selector, pattern, attribute="textContent"):
    try:
        return until(lambda: re.search(pattern, "\n".join(texts(selector, attribute))))
    except TimeoutException:
        sys.exit(f"{selector} lacks {pattern}: {texts(selector, attribute)} {browser.get_log('browser')}")


def press(label, member=None):
    """By keyboard."""
    within = f"//*[@aria-label='{member}']" if member else ""
    browser.find_element(By.XPATH, f"{within}//button[.='{label}']").send_keys(Keys.ENTER)


def enter(selector, text):
    find(selector).clear()
    find(selector).send_keys(text)


def shortcut(key):
    find("body").send_keys(key)


def in_view(selector):
    return browser.execute_script("""const box = document.querySelector(arguments[0]).getBoundingClientRect();
        return box.top >= 0 && box.bottom <= innerHeight""", selector)


def picture(name, width=1400, scheme="light", height=None):
    emulate(browser, width, height or (1600 if width > 600 else 3200), scheme)
    browser.execute_script("render(true); scrollTo(0, 0)")
    assert browser.execute_script("return document.documentElement.scrollWidth") <= width, name
    if "PICTURES" in os.environ:
        browser.save_screenshot(f"{os.environ['PICTURES']}/{name}.png")
    emulate(browser)


def kv(method, key, value=None, query=""):
    request = urllib.request.Request(f"{url}/kv/{urllib.parse.quote(key, safe='')}{query}", value, method=method)
    with urllib.request.urlopen(request) as answer:
        return answer.read()


def leader(voters=3):
    return sees("#headline", rf"(\w+) leads term \d+, with {voters} of 3 voters")[1]


def learner():
    """Of the leader's page, which must outlive what is done to the leader."""
    old = leader()
    sees("#members", r"lag 0 · election in \d\.\d s")
    press("Write a key")
    sees("#lesson", "Written")
    until(lambda: sum("applied, put raft-demo" in title for title in texts("#logs .entry", "title")) == 3)
    picture("calm")
    press("Stop the leader")
    new = leader(2)
    assert new != old
    sees("#story", f"{old} is stopped.*timer runs out.*would vote for {new}.*{new} begins term.*votes for {new}"
                   f".*{new} is the leader.*{new} serves clients")
    press("Write a key")
    sees("#lesson", "Written")

    def step_to(button, words):
        for _ in range(100):
            press(button)
            if words in find("#caption").text:
                return
        sys.exit(f"no step says: {words}")

    step_to("◂ Step", f"{old} is stopped")
    step_to("Step ▸", f"{new} begins term")
    sees(f"[aria-label={new}]", f"{new} candidate.*voted for {new}")
    sees("#ring", "vote for me")
    picture("election", scheme="dark")
    press("Replay")
    sees("#caption", f"{old} is stopped")
    shortcut("+++")
    assert texts("#speed", "value") == ["8"]
    sees("#caption", f"{new} is the leader|{new} serves clients")
    shortcut("l")
    assert texts("#live", "ariaPressed") == ["true"]
    shortcut("----rp")
    assert texts("#speed", "value") == ["0.5"] and texts("#play") == ["Play"]
    shortcut(Keys.RIGHT)
    assert f"{old} is stopped" not in texts("#caption")[0]
    shortcut(Keys.LEFT)
    assert f"{old} is stopped" in texts("#caption")[0]
    enter("#key", "l")
    assert texts("#key", "value") == ["l"] and texts("#live", "ariaPressed") == ["false"]
    find("#time").send_keys(Keys.HOME)
    assert leader() == old
    press("Heal", old)
    sees("#story", f"{old} is healed.*{old} follows")

    old = leader()
    press("Write to a cut-off leader")
    assert leader(2) != old
    lost = sees("#logs .entry", r"entry (\d+), term \d+, on disk, put raft-demo", "title")[1]
    sees("#logs .entry", rf"entry {lost}, term \d+, applied, no-op", "title")
    picture("cut-off", 1366, height=768)
    emulate(browser, 1366, 768)
    browser.execute_script("render(true); scrollTo(0, 0)")
    assert all(in_view(part) for part in ("#lesson", "#result", "#ring", "#members", "#logs"))
    picture("phone", 360, "dark")
    browser.execute_script("render(true); $('story').style.height = '8rem'")  # still follows when it shrinks
    until(lambda: browser.execute_script("const s = $('story'); return s.scrollHeight - s.scrollTop - s.clientHeight < 2"))
    sees("#result", f"The write to {old}: .*may still take effect")
    press("Heal all")
    sees("#story", f"{old} throws away its entry {lost}")
    assert texts("#result") == [""]

    leader()
    press("Slow", old)
    sees(f"[aria-label={old}]", "slowed down")
    press("Stop a majority")
    sees("#headline", "There is no leader: 1 of 3")
    press("Heal all")
    leader()

    me = sees("#where", r"seen from (\w+)")[1]  # removed, and does not learn of it
    press("Cut off", me)
    at = find(f"[aria-label={leader(2)}] a").get_attribute("href")
    urllib.request.urlopen(urllib.request.Request(f"{at}members/{me}", method="DELETE")).close()
    sees("#headline", f"with 2 of 2 voters.* {me}, which serves this page, is not among")


def rare_moments():
    """What takes hours to come, or is over too soon to be caught, is handed to the page's functions."""
    got = browser.execute_script("""
        const times = (...decisions) => storyLines(decisions.map(([at, kind, a]) =>
            ({...tellDecision('a', {kind, peer: 'b', term: 2, numbers: [a]}), at})), false).map(line => line.times);
        const member = (name, role, view, error) => ({id: name, name, role, error, view: {...EMPTY_VIEW, ...view}});
        const joint = [member('a', 'voter', {state: 'leader'}), member('b', 'voter'),
            member('c', 'outgoing', {}, 'gone'), member('d', 'incoming', {}, 'gone')];
        const frame = (at, commit, error) => ({at, members: [member('a', 'voter', {state: 'leader', commit}, error)]});
        const back = frame(250, 9000);
        new Recording().compare(frame(0, 5, 'gone'), back);
        return {stalls: times([1, 'STALLED', 1], [2, 'STALLED', 0], [3, 'STALLED', 1]),
            asks: times(...[0, 1000, 3600000].map(at => [at, 'PRE_VOTE_STARTS', 3])),
            learner: headline([joint[0], member('e', 'learner', {}, 'gone')], joint[0]),
            joint: headline(joint, joint[0])[1], commits: String(back.load.commits)};""")
    assert got == {"stalls": [1, 1, 1], "asks": [2, 1], "commits": "NaN",
                   "learner": ["warn", "a leads term 0, as the only voter. It gets no answer from 1 learner: e."],
                   "joint": "a leads term 0, with 2 of 3 voters. A majority is 2, so no more may fail."}, got


def late_answers():
    """The first traces lack every view, and the answer to a Read is held back."""
    browser.execute_script("""
        const real = call, held = new Promise(resolve => { window.release = resolve; });
        window.traces = 0;
        call = async (method, path, ...rest) => {
            const answer = await real(method, path, ...rest);
            if (path.includes('limit=1&'))
                await held;
            if (path.endsWith('trace') && ++window.traces === 1)
                answer.members.forEach(m => { m.view = null; });
            return answer;
        };
        recording.complete = false;""")
    until(lambda: browser.execute_script("return traces > 1"))
    enter("#key", "..")
    press("Read")
    enter("#value", "typed")
    browser.execute_script("release()")
    sees("#outcome", "you have typed since")
    assert texts("#value", "value") == ["typed"]


def conflicts():
    """The editor never replaces or deletes a value that it has not shown."""
    def stored():
        return kv("GET", b"c", query="?raw")

    kv("PUT", b"c", b"first")
    enter("#key", "c")
    enter("#value", "mine")
    press("Write")
    sees("#outcome", "Conflict, not written: the key already exists")
    press("Read")
    read = sees("#outcome", r"^5 bytes, version (\d+)")[1]
    other = json.loads(kv("PUT", b"c", b"other"))["version"]
    enter("#value", "mine")
    press("Write")
    sees("#outcome", f"Conflict, not written: .*version {other}, expected {read}")
    press("Delete")
    browser.switch_to.alert.accept()
    sees("#outcome", "Conflict, not deleted")
    assert stored() == b"other"
    press("Write")
    sees("#outcome", "Write anyway")
    press("Write anyway")
    sees("#outcome", "Written")
    assert stored() == b"mine"
    enter("#value", "a\\b")
    find("#escapes").click()
    assert texts("#value", "value") == [r"a\x5Cb"]
    enter("#value", r"a\x0Db")
    find("#escapes").click()
    assert texts("#escapes", "checked") == [True] and texts("#value", "value") == [r"a\x0Db"]
    kv("DELETE", b"c")
    press("Write")
    sees("#outcome", "the key was deleted after you read it")


def folders():
    for i in range(12):
        kv("PUT", f"p/{i:02}".encode(), b"v")
        kv("PUT", f"p/03/{i:02}".encode(), b"v")
    kv("PUT", b"p/030", b"v")  # the first key after the folder
    first_page = "^p/00\np/01\np/02\np/03\np/03/\np/030\n(.*\n){3}p/07$"
    find("#folders").click()
    enter("#prefix", "p/" + Keys.ENTER)
    sees("#keys button", first_page)
    picture("folders")
    press("Next")
    sees("#keys button", "^p/08\np/09\np/10\np/11$")
    assert texts("#next", "disabled") == [True]
    press("Previous")
    sees("#keys button", first_page)
    press("p/03/")
    sees("#keys button", "^p/03/00\n(.*\n){8}p/03/09$")
    press("Up")
    sees("#keys button", first_page)
    press("Up")
    sees("#keys button", "\np/\n")


def operator():
    """Without faults. The argument is the pid of the node that serves the page."""
    markup = b"</script><img src=x onerror=\"document.title='run'\">"
    odd = {markup: markup, b"..": b"dots", b"\xff\x00\\x41": bytes(range(256)), "a\u202eb".encode(): b"one\r\ntwo",
           "é +&#?%".encode(): b"C:\\x41\n", b"long" * 1024: b""}
    for key, value in odd.items():
        kv("PUT", key, value)
    leader()
    rare_moments()
    assert not texts("#members button, #experiments button")
    find("#folders").click()
    until(lambda: len(texts("#keys button")) == len(odd))
    assert {markup.decode(), r"a\xE2\x80\xAEb"} < set(texts("#keys button"))
    sees("#keys caption", r"as of .* \d\d:\d\d")
    sees("#logs", "put </script><img")
    for i, key in enumerate(sorted(odd)):  # what is opened and written again stays the same
        browser.find_elements(By.CSS_SELECTOR, "#keys button")[i].send_keys(Keys.ENTER)
        sees("#outcome", f"^{len(odd[key])} bytes")
        press("Write")
        version = int(sees("#outcome", r"Written: a majority has version (\d+)")[1])
        assert json.loads(kv("GET", key))["version"] == version and kv("GET", key, query="?raw") == odd[key], key
    assert not texts("img") and "RaftKV" in browser.title
    picture("keys", 360)

    late_answers()
    enter("#key", ".")
    press("Read")
    sees("#outcome", "no such key")
    enter("#key", "..")
    press("Delete")
    browser.switch_to.alert.accept()
    sees("#outcome", "Conflict, not deleted: the key already exists")
    press("Delete anyway")
    sees("#outcome", "Deleted")
    conflicts()
    folders()
    until(lambda: kv("PUT", b"k", b"v") and re.search(r"entries committed [1-9].*Write latency.*?median \d", texts("#curves")[0]))

    os.kill(int(sys.argv[3]), signal.SIGSTOP)
    sees("#headline", r"has not answered since .* Watch from node\d node\d")
    os.kill(int(sys.argv[3]), signal.SIGCONT)
    leader()


def api(method, target, body=None, **headers):
    request = urllib.request.Request(url + target, body, {"Content-Type": "application/json"} | headers, method=method)
    with urllib.request.urlopen(request) as answer:
        return json.load(answer)


def js(expression):
    return browser.execute_script(f"return {expression}")


def locks():
    markup = "<img src=x onerror=alert(1)>"
    lock, absent = "/kv/locks%2Freport?ttl=10m", {"If-None-Match": "*"}
    sees("#leases", "There are no leases")
    held = api("PUT", lock, markup.encode(), **absent)
    waiter = threading.Thread(target=api, args=("PUT", f"{lock}&wait=5m", b"worker 2"), kwargs=absent, daemon=True)
    waiter.start()
    shared = api("POST", "/leases", b'{"ttl":"72h"}')["lease"]
    for key in "%FF", "service/a", "service/b", "service/c":
        api("PUT", f"/kv/{key}?lease={shared}", b"10.0.0.7:80")
    api("POST", "/leases", b'{"ttl":"10m"}')
    sees("#leases td", f"^locks/report\n{re.escape(markup)}\n1\n\\d+ min of 10 min\n{held['lease']}\n"
                       f"service/a\n10.0.0.7:80\n0\n3 d of 3 d\n{shared}\n(.*\n){{6}}and more keys\nno keys\n")
    sees("#leases caption", "^3 leases, and 1 client waiting")
    sees("#logs .entry", "applied, lock locks/report", "title")
    assert not texts("img")
    picture("locks", height=1900)
    picture("locks-phone", 360, "dark")
    api("DELETE", "/kv/locks%2Freport")
    waiter.join()
    sees("#leases td", "locks/report\nworker 2\n0\n")
    last = [api("POST", "/leases", b'{"ttl":"1h"}')["lease"] for _ in range(6)][-1]
    sees("#leases caption", "^9 leases")
    until(lambda: texts("#later-leases", "disabled") == [False])
    press("Newer leases")
    sees("#leases td", f"^no keys\n.*\n{last}$")
    press("Older leases")
    sees("#leases td", "^service/a")


def lookups():
    assert texts("#lookup", "hidden") == [True]
    for i in range(12):
        kv("PUT", f"u/{i:02}", json.dumps({"age": i, "name": "<img src=x>&é"}).encode())
    api("PUT", "/indexes/age", b'{"prefix":"u/","path":"/age","type":"number"}')
    api("PUT", "/indexes/name", b'{"prefix":"u/","path":"/name"}')
    sees("#index option", "^age\nname$")
    sees("#indexed", "^The numbers at /age in the values of the keys that begin with u/")
    enter("#from", "old" + Keys.ENTER)
    sees("#found caption", "must be a number")
    enter("#from", "9")
    enter("#to", "10" + Keys.ENTER)
    sees("#found button", "^u/09\nu/10$")
    picture("lookup-phone", 360, "dark")
    find("#index").send_keys("name")
    find("#to").clear()
    enter("#from", "<img src=x>&é" + Keys.ENTER)
    sees("#found button", "^u/00\n(.*\n){8}u/09$")
    picture("lookup", height=2200)
    press("Later matches")
    sees("#found button", "^u/10\nu/11$")
    press("u/11")
    sees("#value", '"age": 11', "value")
    press("Earlier matches")
    sees("#found button", "^u/00")
    assert not texts("img")


def following():
    enter("#prefix", "f/" + Keys.ENTER)
    until(lambda: js("follower.subject.endsWith(' f/') && follower.next"))
    kv("PUT", "other", b"")
    kv("PUT", "f/<b>", b"1")
    sees("#keys td", "^f/<b>\n1\n")
    kv("PUT", "f/<b>", b"2", "?ttl=1s")
    sees("#changes td", r"^f/<b>\nexpired\n\d+\nf/<b>\nwritten\n\d+\nf/<b>\nwritten\n\d+$")
    sees("#keys caption", "No keys were found")

    find("#follow").click()  # The watch resumes at its position, so nothing is missed or repeated.
    until(lambda: js("!follower.source"))
    kv("PUT", "f/a", b"")
    find("#follow").click()
    sees("#changes td", r"^f/a\nwritten\n\d+\nf/<b>\nexpired")
    js("watchFailed({message: 'The connection was lost.'})")
    kv("DELETE", "f/a")
    sees("#changes td", r"^f/a\ndeleted\n\d+\nf/a\nwritten\n\d+\nf/<b>\nexpired")

    js("(closeWatch(), follower.next = 1)")  # This position is older than the history.
    sees("#changes td", "^Some changes are left out here.\nf/a\n")
    until(lambda: js("follower.next > 1"))

    find("#follow").click()
    until(lambda: js("!follower.source"))
    for length in 1, 250:  # The second batch is more than the page reads in a second.
        ops = [{"op": "put", "key": f"f/many/{n:03}{'x' * length}", "value": ""} for n in range(1000)]
        api("POST", "/batch", json.dumps({"ops": ops}).encode())
    kv("PUT", "f/last", b"after the flood")
    find("#follow").click()
    sees("#changes td", "^Some changes are left out here.\nf/many/999")
    sees("#keys td", "^f/last\nafter the flood\n")
    until(lambda: js("follower.next"))
    kv("PUT", "f/later", b"")
    sees("#changes td", r"^f/later\nwritten\n\d+\nSome changes")
    picture("following", height=1900)


def coordination():
    """Of a node in format 2."""
    sees("#headline", "leads term")
    until(lambda: "raftkv-ctl upgrade" in find("#upgrade").text)
    assert texts("#leased, #following", "hidden") == [True, True] and js("!follower.source")
    picture("format-2")
    api("POST", "/upgrade", b"")
    sees("#logs .entry", "applied, upgrade", "title")
    until(lambda: texts("#upgrade", "hidden") == [True])
    locks()
    following()
    lookups()


def upgrade():
    leader()
    sees("#members", r"term \d.*an earlier release")


def zones():
    sees("#members", r"zone east \(preferred\)")


def proxied():
    """Of a restored cluster, which has indexes of 16 digits, through a proxy that replaces the Host header."""
    sees("#headline", "leads term")
    enter("#key", "proxied")
    press("Write")
    version = sees("#outcome", r"Written: a majority has version (\d{16})")[1]
    for i in range(20):
        kv("PUT", f"row{i}", b"")
    sees("#logs .entry", "put row19", "title")
    emulate(browser, 1200)
    browser.execute_script("render(true)")
    sees("#logs th", r"…\d{5}\n")
    sees("#keys td", version)
    until(lambda: len(texts("#keys button")) == 10)
    clipped = js("""[...document.querySelectorAll('.wide, #keys td:last-child')]
        .filter(e => e.scrollWidth !== e.clientWidth).map(e => e.outerHTML)""")  # at once, since rows still change
    assert not clipped, clipped
    picture("restored", 1200)
    browser.execute_script("recording = new Recording(); $('editor').requestSubmit()")  # before any answer
    sees("#outcome", f"version {version}")


def logins():
    """Of ann, who has a password and several ranges of keys, of a monitor, and of an administrator."""
    monitor, admin = sys.argv[3:]

    def log_in(**fields):
        until(lambda: texts("#login", "hidden") == [False])
        for name, text in fields.items():
            enter(f"#login-{name}", text)
        press("Log in")

    def shown():
        return [name for name in ("ring", "status", "editor", "login") if find(f"#{name}").is_displayed()]

    def log_out():
        press("Log out")
        sees("#login-note", "logged out")
        assert shown() == ["login"] and "rkv_" not in browser.execute_script("return JSON.stringify(sessionStorage)")

    log_in(user="ann", password="ann-password")
    sees("#keys button", "^app/\nshared/$")
    press("app/")
    sees("#changes caption", "Waiting")
    until(lambda: browser.execute_script("return follower.next"))
    for key, verb, outcome in (("app/new", "Write", "Written"), ("app/new", "Read", "0 bytes"),
                               ("other", "Read", "do not allow"), ("shared/a", "Write", "do not allow")):
        enter("#key", key)
        press(verb)
        sees("#outcome", outcome)
    sees("#changes td", "^app/new\nwritten")
    browser.refresh()
    sees("#keys button", "^app/\nshared/$")
    assert shown() == ["editor"] and not browser.get_cookies()
    assert browser.execute_script("return localStorage.length") == 0
    log_out()

    log_in(token=monitor)
    sees("#status td", "node1\nvoter")
    assert shown() == ["status"] and texts("#keys td") == []
    log_out()

    log_in(token=admin)
    sees("#keys button", "^app/\nother\nshared/$")
    assert shown() == ["ring", "editor"]
    assert browser.get_log("browser") == []  # Not one request has failed.
    browser.execute_script("call('DELETE', `tokens/${arguments[0]}`)", admin.split("_")[1])
    sees("#login-note", "The login has ended")
    assert shown() == ["login"] and texts("#keys td") == []
    log_in(user="ann", password="wrong")
    sees("#login-note", "password is wrong")


def standby():
    """Of a standby whose source has the key a."""
    sees("#mirror", r"is the standby of cluster \w{8}\. The lag is \d.*may be out of date")
    sees("#keys button", "^a$")
    press("a")
    sees("#value", "^1$", "value")
    press("Write")
    sees("#outcome", "Not done")
    picture("standby")
    request = urllib.request.Request(f"{sys.argv[3]}/mirror/switch", b"{}", {"Content-Type": "application/json"})
    urllib.request.urlopen(request).close()
    kv("PUT", "b", b"2")
    sees("#keys button", "^a\nb$")
    sees("#mirror", r"^This cluster is the source of a mirror.*The lag is [^A]*$")


def shards():
    """Of a cluster with the key pear. The argument is the URL of an empty one."""
    def post(base, body):
        request = urllib.request.Request(f"{base}/moves", json.dumps(body).encode(), {"Content-Type": "application/json"})
        with urllib.request.urlopen(request) as answer:
            return json.load(answer)

    other = sys.argv[3]
    with urllib.request.urlopen(f"{other}/shards") as answer:
        partner = json.load(answer)["cluster"]
    sees("#keys button", "^pear$")
    assert not find("#sharded").is_displayed()
    kv("PUT", "a/1", b"")
    move = {"start_base64": base64.b64encode(b"m<b>\xff").decode()}
    offered = post(url, {**move, "role": "source", "partner": partner, "urls": [other]})
    api("POST", "/batch", json.dumps({"ops": [{"op": "delete", "key": key} for key in "az"]}).encode())
    post(other, {**move, "role": "target", "partner": offered["cluster"], "urls": [url], "store": offered["store"],
                 "id": offered["move"]["id"]})
    sees("#moves", r"giving shard \w{8} the keys from m<b>\\xFF on.*refused 1 write.*receiving.*has copied 1 key")
    picture("moving")

    post(url, {**move, "role": "source", "partner": partner, "urls": [other], "force": True})
    sees("#shards tr", r"below m<b>\\xFF\w{8} \(this one\)a1 \(leader\).*\n.*xFF on\w{8}b1 \(leader\)[\d.]+ MiB\d+$")
    sees("#changes", r"among the keys below m<b>\\xFF")
    assert not texts("#sharded b, #changes b")
    kv("PUT", "b", b"")
    sees("#changes td", "^b\nwritten")
    kv("PUT", "z", b"holder", "?ttl=1m")
    sees("#keys button", "^a/\nb\npear\nz$")
    sees("#leases", "1 lease.*holder")
    picture("shards")
    picture("shards-phone", 360, "dark")
    kv("DELETE", "b")
    sees("#keys button", "^a/\npear\nz$")
    enter("#prefix", "p" + Keys.ENTER)
    sees("#changes", "Other shards own these keys")
    press("Write a key")  # raft-demo itself belongs to the other shard
    sees("#logs .entry", "put -raft-demo", "title")


with page(url) as browser:
    globals()[visit]()
    errors = [line for line in browser.get_log("browser") if line["source"] != "network"]
    assert not errors, errors
    assert all(name.startswith(url) for name in
               browser.execute_script("return performance.getEntriesByType('resource').map(r => r.name)"))
