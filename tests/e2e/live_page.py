"""Uses the console in a browser as a person does: live_page.py VISIT URL [ARGUMENT…]."""

import base64
import os
import re
import signal
import sys

from selenium.webdriver.common.keys import Keys

import console_keys
from console_editor import editing
from console_keys import ROWS
from console_safety import safety
from console_users import logins
from visitor import (agree, api, back, emulate, enter, find, js, kv, late, open_view, picture, pictures, press, put,
                     run, script, sees, shortcut, texts, until, url)


def in_view(selector):
    return script("""const box = document.querySelector(arguments[0]).getBoundingClientRect();
        return box.top >= 0 && box.bottom <= innerHeight""", selector)


def leader(voters=3):
    return sees("#headline", rf"(\w+) leads term \d+, with {voters} of 3 voters")[1]


def learner():
    """Of the leader's page, which must outlive what is done to the leader."""
    old = leader()
    sees("#members", r"lag 0 · election in \d\.\d s")
    press("Write a key")
    sees("#lesson", "Written")
    until(lambda: sum("applied, put raft-demo" in title for title in texts("#logs .entry", "title")) == 3)
    picture("calm", height=1500)
    press("Stop the leader")
    new = leader(2)
    assert new != old
    sees("#story", f"{old} is stopped.*timer runs out.*would vote for {new}.*{new} begins term.*votes for {new}"
                   f".*{new} is the leader.*{new} serves clients")
    press("Write a key")
    sees("#lesson", "Written")
    sees("#findings .finding", old)
    sees("#verdict", rf"^Doctor\d findings?.*{old}")
    picture("doctor", height=1200)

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
    shortcut("2")
    enter("#key", "l1")
    assert texts("#key", "value") == ["l1"] and js("here.view") == "keys"
    back()
    until(find("#time").is_displayed)
    find("#time").send_keys(Keys.HOME)
    assert leader() == old
    press("Heal", f"[aria-label={old}]")
    sees("#story", f"{old} is healed.*{old} follows")

    old = leader()
    press("Write to a cut-off leader")
    assert leader(2) != old
    lost = sees("#logs .entry", r"entry (\d+), term \d+, on disk, put raft-demo", "title")[1]
    sees("#logs .entry", rf"entry {lost}, term \d+, applied, no-op", "title")
    picture("cut-off", 1366, height=820)  # This is the picture of the README.
    emulate(1366, 768)
    script("render(true); scrollTo(0, 0)")
    assert all(in_view(part) for part in ("#overview", "#lesson", "#result", "#ring", "#members", "#logs"))
    picture("phone", 360, "dark", 2600)
    script("render(true); $('story').style.height = '8rem'")  # still follows when it shrinks
    until(lambda: script("const s = $('story'); return s.scrollHeight - s.scrollTop - s.clientHeight < 2"))
    sees("#result", f"The write to {old}: .*may still take effect")
    press("Heal all")
    sees("#story", f"{old} throws away its entry {lost}")
    assert texts("#result") == [""]

    leader()
    press("Slow", f"[aria-label={old}]")
    sees(f"[aria-label={old}]", "slowed down")
    press("Stop a majority")
    sees("#headline", "There is no leader: 1 of 3")
    press("Heal all")
    leader()

    me = sees("#where", r"seen from (\w+)")[1]  # removed, and does not learn of it
    press("Cut off", f"[aria-label={me}]")
    at = find(f"[aria-label={leader(2)}] a").get_attribute("href")
    api("DELETE", f"members/{me}", base=at)
    sees("#headline", f"with 2 of 2 voters.* {me}, which serves this page, is not among")


def rare_moments():
    """What takes hours to come, or is over too soon to be caught, is handed to the page's functions."""
    got = script("""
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


def late_traces():
    """The first traces lack every view."""
    script("""
        const real = call;
        window.traces = 0;
        call = async (method, path, ...rest) => {
            const answer = await real(method, path, ...rest);
            if (path.endsWith('trace') && ++window.traces === 1)
                answer.members.forEach(m => { m.view = null; });
            return answer;
        };
        recording.complete = false;""")
    until(lambda: js("traces > 1"))


def operator():
    """Without faults. The argument is the pid of the node that serves the page."""
    leader()
    rare_moments()
    late_traces()
    odd_timings()
    assert not texts("#members button, #experiments button")
    sees("#findings", "Nothing is wrong")
    release = api("GET", "/node")["version"]
    sees("#figures dd", rf"^{release}\non 3 of 3 members\n0\n.*\n[\d.]+ [KM]iB\nmost on node\d\n[\d.]+ .iB\nleast on")
    sees("#status tr", rf"node3voter\w+?\d+{release}0[\d.]+ [KM]iB")
    picture("overview", 1366, height=768)
    console_keys.odd_keys()
    console_keys.conflicts()
    console_keys.folders()
    press("Cluster")
    until(lambda: put("k") and re.search(r"entries committed [1-9].*Write latency.*?median \d", texts("#curves")[0]))
    until(lambda: put("k") and re.search(r"Writes(?!0/)[\d.]+/s99% within \d", texts("#figures")[0]))
    put("<b>\x1b", bytes(1000000))
    sees("#writers tr", r"\n<b>\\x1Bkey\d+%977 KiB1\n")
    picture("writers", height=2400)
    before = js("readMeters()")  # A monitor has only these.
    put("k")
    until(lambda: js("readMeters().then(now => answers(waitsSince(arguments[0], now.writes)))", before["writes"]) == 1)

    os.kill(int(sys.argv[3]), signal.SIGSTOP)
    sees("#headline", r"has not answered since .* Watch from node\d node\d")
    os.kill(int(sys.argv[3]), signal.SIGCONT)
    leader()


def timings():
    """Of the leader's page. The faults are those of the followers."""
    leads = leader()
    sees("#mesh .label", r"^([\d.]+ ms\n?){3}$")
    ids = {member["name"]: member["id"] for member in api("GET", "/status")["members"]}
    one, other = sorted(ids.keys() - {leads})

    def inflict(name, **fault):
        api("POST", f"/debug/members/{ids[name]}/faults", fault)

    inflict(one, kind="fsync-delay", file="raft.db", delay_ms=300)
    inflict(one, kind="drop", peer=other)
    until(lambda: put("k") and f"Slow: {one} (disk)" in texts("#headline")[0])
    sees("#timing-troubles", rf"the disk of {one} is slow: .* takes [\d.]+ ms, against [\d.]+ ms at its peers")
    sees("#timing-table tr", rf"\n{one}slow: [\d.]+ ms.*✕ down")
    sees("#mesh g", f"{one}slow disk")
    sees("#mesh .label.bad", "^✕ down$")
    sees("#timing-troubles", f"the link between ({one} and {other}|{other} and {one}) is down")
    sees("#headline .warn", "with 3 of 3 voters.* no more may fail")
    picture("timings", height=1700)
    picture("timings-phone", 360, "dark", 3400)

    press("Heal all")
    sees("#lesson", "Members that were away")
    for name, peer in (one, other), (other, one):
        inflict(name, kind="delay", peer=peer, delay_ms=200)
    sees("#mesh .label.warn", r"^slow: \d{3} ms$")
    sees("#headline .good", "so 1 may fail")
    picture("slow-link", height=1700)


def stopping() -> None:
    """Of a follower's page. The arguments are its name, and its pid."""
    me, leads = sys.argv[3], leader()
    other, = {"node1", "node2", "node3"} - {me, leads}
    healthy = r"^([\d.]+ ms\n?){3}$"
    for name, fault, finding in (other, "Stop", "stopped"), (other, "Cut off", "cut off"), (me, "Cut off", "cut off"):
        sees("#mesh .label", healthy)
        with late("^GET health") as held:  # The picture does not wait for the node's next probe.
            held()
            press(fault, f"[aria-label={name}]")
            sees("#mesh .label.bad", "^✕ down\n✕ down$")
        press("Check again")
        sees("#findings .finding", f"{name}: is {finding}.* by an injected fault.*fault clear")
        press("Heal", f"[aria-label={name}]")

    sees("#mesh .label", healthy)
    press("Stop", f"[aria-label={me}]")
    sees("#mesh .label.bad", "^✕ down\n✕ down$")
    until(lambda: js("['timings', 'nodes', 'heaviest'].every(id => $(id).dataset.old) && !$('main').dataset.old"))
    press("Heal", f"[aria-label={me}]")
    until(lambda: put("k") and not texts("[data-old]"))
    sees("#mesh .label", healthy)
    sees("#writers tr", r"127\.0\.0\.1client")
    sees("#figures", "on 3 of 3 members")

    os.kill(int(sys.argv[4]), signal.SIGKILL)
    until(lambda: js("['main', 'timings', 'nodes', 'heaviest'].every(id => $(id).dataset.old)"))
    assert "Out of date" in js("getComputedStyle($('main'), '::before').content + $('main').dataset.old")
    sees("#headline", rf"{me}, which serves this page, has not answered since .* Watch from node\d node\d")
    sees("#headline a", r"^(http://[\d.:]+/#/cluster\n?){2}$", "href")
    for selector, pattern in (("#mesh .label", healthy), ("#figures", "on [123] of 3 members"), ("#ring", "leader"),
                              ("#writers", "client"), ("#status", "iB")):
        sees(selector, pattern)
    picture("stopped", height=1700)

    script("""lastStatus = {members: knownMembers()};
        may.admin = false;""")  # A monitor has only the status.
    sees("#headline", rf"^The read failed.* Watch from (?!.*{me})node\d node\d$")
    assert js("$('main').dataset.old") and len(texts("#status tr")) == 4


def odd_timings():
    """A name is text, a member may have no row, and a node that cannot serve answers with status 503."""
    got = js("""(async () => {
        const real = fetch, name = '<i>a</i>';
        const timings = {members: [{name, sync_us: 400000, pause_us: null, lag_us: null, commit_us: null,
                slow: ['disk']}],
            links: [{between: [name, 'b'], state: 'drops_large', round_trip_us: null}]};
        fetch = async (url, options) => url.endsWith('/health')
            ? new Response(JSON.stringify({problems: [], timings}), {status: 503}) : real(url, options);
        shownHealth = await call('GET', 'health');
        fetch = real;
        showTimings();
        return [...document.querySelectorAll('#timing-table tr:not(.headings), #timings i')].map(e => e.textContent);
    })()""")
    assert got == ["<i>a</i>slow: 400 ms–––✕ drops large", "bno timings✕ drops large"], got


def coordination():
    press("Keys")
    sees(ROWS, "^old$")
    console_keys.locks()
    console_keys.following()
    console_keys.history()
    console_keys.late_writes()
    console_keys.undoing()
    console_keys.lookups()


def zones():
    sees("#members", r"zone east \(preferred\)")


def proxied():
    """Of a restored cluster, which has indexes of 16 digits, through a proxy that replaces the Host header."""
    def nothing_is_clipped(selector):
        clipped = js("""[...document.querySelectorAll(arguments[0])]
            .filter(e => e.scrollWidth !== e.clientWidth).map(e => e.outerHTML)""", selector)
        assert not clipped, clipped

    sees("#headline", "leads term")
    for i in range(20):
        put(f"row{i}")
    sees("#logs .entry", "put row19", "title")
    emulate(1200)
    script("render(true)")
    sees("#logs th", r"…\d{5}\n")
    nothing_is_clipped(".wide")
    press("Keys")
    enter("#key", "proxied")
    press("Write")
    version = sees("#outcome", r"Written: a majority has version (\d{16})")[1]
    script("recording = new Recording(); $('editor').requestSubmit()")  # before any answer
    sees("#outcome", "^$")
    press("History")
    sees("#versions td", version)
    nothing_is_clipped("#versions .pick")
    picture("restored", 1200)


def standby():
    """Of a standby whose source has the key a."""
    press("Shards and standby")
    sees("#standby", r"This clusterstandby, at version \d+Its partner \w{8}source")
    pictures("standby")
    press("Keys")
    sees("#mirror", r"is the standby of cluster \w{8}\. The lag is \d.*may be out of date")
    press("a")
    sees("#value", "^1$", "value")
    press("Write")
    sees("#outcome", "Not done")
    press("Export")
    sees("#swept", r"^Exported 1 key\.$")
    api("POST", "/mirror/switch", {}, sys.argv[3])
    put("b", b"2")
    sees(ROWS, "^a\nb$")
    sees("#mirror", r"^This cluster is the primary of a mirror.*The lag is [^A]*$")


def shards():
    """Of a cluster with the key pear. The argument is the URL of an empty one."""
    def post(base, body):
        return api("POST", "/moves", body, base)

    other = sys.argv[3]
    partner = api("GET", "/shards", base=other)["cluster"]
    press("Shards and standby")
    until(find("#unsharded").is_displayed)
    pictures("unsharded")
    put("a/1")
    move = {"start_base64": base64.b64encode(b"m/<b>\xff").decode()}
    offered = post(url, {**move, "role": "source", "partner": partner, "urls": [other]})
    api("POST", "/batch", {"ops": [{"op": "delete", "key": key} for key in "az"]})
    post(other, {**move, "role": "target", "partner": offered["cluster"], "urls": [url], "store": offered["store"],
                 "id": offered["move"]["id"]})
    sees("#moves", r"giving shard \w{8} the keys from m/<b>\\xFF on.*refused 1 write.*receiving.*has copied 1 key")
    picture("moving")

    post(url, {**move, "role": "source", "partner": partner, "urls": [other], "force": True})
    sees("#shards tr", r"below m/<b>\\xFF\w{8} \(this one\)a1 \(leader\).*\n.*xFF on\w{8}b1 \(leader\)[\d.]+ MiB\d+$")
    pictures("shards")
    press("Keys")
    sees("#changes", r"among the keys below m/<b>\\xFF")
    assert not texts("#shards-view b, #changes b")
    until(lambda: js("follower.next"))
    put("b")
    sees("#changes td", "^b\nwritten")
    put("z", b"holder", "?ttl=1m")
    sees(ROWS, "^a/\nb\npear\nz$")
    press("Export")
    sees("#swept", "^Exported 4 keys, 1 with a lease")
    enter("#prefix", "p" + Keys.ENTER)
    sees("#changes", "Other shards own these keys")
    press("Leases and locks")
    sees("#leases", "1 lease.*holder")

    moment = js("new Date().toISOString()")
    until(lambda: js("new Date().toISOString()") > moment)
    kv("DELETE", "b")
    put("pear", b"2")
    open_view("history", key="pear")
    sees("#version .diff > *", "^- 1\n\\+ 2$")
    open_view("undo")
    sees("#past td:last-child", "^(written pear\n|deleted b\n){2}")  # Both shards are in one list.
    open_view("undo", to=moment)
    press("Undo 2 changes")
    agree()
    sees("#undone", "^Reverted 2 keys in 2 transactions, so not atomically")
    assert kv("GET", "pear", query="?raw") == b"1" and kv("GET", "b")

    script("const now = Date.now; Date.now = () => now() + 60000")  # The undo of a folder depends on no clock.
    for key in "m/1", "m/z":
        put(key, b"kept")
    open_view("keys", prefix="m/")
    press("Delete folder")
    agree("Delete 2 keys")
    press("Undo", "#swept")
    press("Undo 2 changes")
    agree()
    sees("#undone", "^Reverted 2 keys")
    assert kv("GET", "m/1", query="?raw") == kv("GET", "m/z", query="?raw") == b"kept"

    press("Cluster")
    press("Write a key")  # raft-demo itself belongs to the other shard
    sees("#logs .entry", "put -raft-demo", "title")


def behind():
    """The node answers stale reads by default, and has lost its majority."""
    open_view("keys", key="a")
    sees("#value", "^old$", "value")
    open_view("undo", prefix="a", to="0s")
    sees("#planned .bad", "leader|in time|majority")


run({visit.__name__: visit for visit in (learner, operator, timings, stopping, coordination, zones, proxied, logins,
                                         standby, shards, behind, editing, safety)}[sys.argv[1]])
