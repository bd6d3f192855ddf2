"""The visit of live_page.py to a cluster with authentication."""

import sys

from selenium.webdriver.common.keys import Keys

from visitor import (agree, back, complaints, enter, errors, find, js, late, open_view, pictures, press, refuse, reload,
                     script, sees, shown, texts, until)

ROWS = "#keys .pick"


def log_in(**fields):
    until(lambda: texts("#login", "hidden") == [False])
    for name, text in fields.items():
        enter(f"#login-{name}", text)
    press("Log in")


def log_out():
    press("Log out")
    sees("#login-note", "logged out")
    assert not find("#main").is_displayed() and "rkv_" not in js("JSON.stringify(sessionStorage)")


def ann():
    """She has a password and several ranges of keys."""
    log_in(user="ann", password="ann-password")
    sees(ROWS, "^app/\nshared/$")
    assert texts("#tabs a") == ["Keys", "Leases and locks", "Account"]
    press("app/", "#keys")
    sees("#changes caption", "Waiting")
    until(lambda: js("follower.next"))
    for key, offered in ("other", []), ("shared/a", ["read"]), ("app/new", ["read", "write", "delete"]):
        enter("#key", key)
        assert [action for action in ("read", "write", "delete") if shown(f"#{action}")] == offered
    press("Write")
    sees("#outcome", "Written")
    sees("#changes td", "^app/new\nwritten")
    reload()
    sees("#facts", "^0 bytes")
    enter("#value", "typed")  # A further role does not take it away.
    assert js("(takeCaller({...session.caller, roles: [...session.caller.roles, 'more']}), session.state)") == "running"
    press("Log out")
    refuse("discard the text")
    enter("#value", "")
    open_view("keys", prefix="shared/", key="shared/a")
    sees("#value", "^value$", "value")
    find("#value").send_keys("x")
    assert not any(shown(action) for action in ("#write", "#delete", "#format", "#upload")) and not js("unsaved()")
    assert texts("#folder-actions > *") == ["Compare", "Export"]
    pictures("read-only")
    press("Leases and locks")
    for key, offered in ("app/leased", ["Revoke lease"]), ("shared/a", []):
        press(until(lambda: js("""(leases.shown || []).filter(({keys}) => keys.some(({key}) => key === arguments[0]))
            .map(({lease}) => lease)""", key))[0])
        sees("#leases-title", "›")
        sees("#leases .pick", f"^{key}$")
        assert texts("#lease-actions button") == offered
        back()
    assert js("document.cookie") == "" and js("localStorage.length") == 0
    open_view("cluster")
    sees("#no-view", "do not allow this view")
    log_out()


def drafts(admin):
    """Typed text outlasts a login and a loss of rights, but no other user gets it."""
    def end_login():
        script("call('DELETE', `tokens/${session.token.split('_')[1]}`).catch(() => {})")  # The page may leave first.
        sees("#login-note", "The login has ended.*kept for your next login")
        assert texts("#value", "value") == [""]

    log_in(user="ann", password="ann-password")
    open_view("keys", prefix="app/", key="app/new")
    sees("#facts", "^0 bytes")
    enter("#value", "<b>first")
    enter("#ttl", "5m")
    press("New key")
    enter("#key", "app/newer")
    enter("#value", "second")
    end_login()
    log_in(user="ann", password="ann-password")
    sees("#value", "^second$", "value")
    assert texts("#key", "value") == ["app/newer"] and texts("#ttl", "value") == [""]
    script("window.former = true; takeCaller({...session.caller, roles: []})")
    until(lambda: js("!window.former && here.view"))
    sees("#value", "^second$", "value")
    press("new", "#keys")
    sees("#value", "^<b>first$", "value")
    assert texts("#ttl", "value") == ["5m"]
    press("Write")
    sees("#outcome", "^Written")
    end_login()
    log_in(token=admin)
    sees("#value", "^<b>first$", "value")
    assert not js("unfinished()") and "second" not in js("JSON.stringify(sessionStorage)")
    js("call('PUT', 'kv/app/new', asArray(''))")
    log_out()


def administration():
    """Returns the token of a new user who may read one prefix."""
    name = "<b>team/é"
    press("Users and roles")
    enter("#new-role", name + Keys.ENTER)
    sees("#subject", f"^Role {name}$")
    for prefix in "app/", "wrong\\xFF":
        enter("#right-keys", prefix + Keys.ENTER)
        sees("#rights", "May read the keys that begin with " + prefix[:4])
    press("Revoke", "#rights tr:last-child")
    agree("wrong\\xFF")
    sees("#rights", "^May read the keys that begin with app/Revoke$")
    pictures("role")

    enter("#new-user", ".." + Keys.ENTER)
    sees("#added", "^Not done.*could not address it")
    for user in "gone", name:
        enter("#new-user", user + Keys.ENTER)
        sees("#subject", f"^User {user}$")
    for role in "monitor", name:
        find("#granted-role").send_keys(role[:3])
        press("Grant role")
        sees("#user-roles", role)
    press("Revoke", "#user-roles tr:has([data-with=monitor])")
    agree()
    sees("#user-roles a", f"^{name}$")
    enter("#password", "a password" + Keys.ENTER)
    press("Remove password")
    agree()
    sees("#managed", "password was removed")
    press("Create token")
    press("Revoke", "#tokens")
    agree()
    sees("#tokens", "^There are no tokens")
    sees("#new-token", "^$")
    enter("#token-ttl", "1h" + Keys.ENTER)
    token = sees("#new-token pre", r"rkv_\S+")[0]
    sees("#tokens", ", expires")
    pictures("user")
    press("gone")
    sees("#subject", "^User gone$")
    assert "rkv_" not in texts("#new-token")[0] and not texts("#users-view b")
    press("Remove user")
    agree("Remove the user gone")
    until(lambda: "gone" not in texts("#users a"))
    pictures("users")
    with late("^POST roles") as wait:
        enter("#new-role", "late" + Keys.ENTER)
        wait()
        press("Keys", "#tabs")
        until(lambda: js("here.view") == "keys")
    until(lambda: js("accounts.roles.some(role => role.name === 'late')"))
    assert js("here.view") == "keys"
    return token


def reader(token):
    assert not errors()  # This also discards the requests that have failed because an earlier login had ended.
    log_in(token=token)
    sees("#crumbs", "^Keys › app/$")
    sees("#covered", "^You may read the keys that begin with app/")
    press("a")
    sees("#value", "^value$", "value")
    assert not find("#write").is_displayed() and texts("#folder-actions > *") == ["Compare", "Export"]
    pictures("reader")
    press("History")
    sees("#version ins", "value")
    press("Leases and locks")
    sees("#leases .pick", "^app/leased\napp/lock$")
    press("Account")
    sees("#tokens", "this tab")
    pictures("account")
    failed = [line for line in complaints() if "status of 401" not in line["message"]]  # Those may be logged late.
    assert not failed, failed
    press("Revoke", "#tokens")
    agree()
    sees("#login-note", "The login has ended")
    assert not find("#main").is_displayed() and texts("#keys td") == []


def logins():
    """The arguments are the tokens of a monitor and of an administrator."""
    monitor, admin = sys.argv[3:]
    ann()
    drafts(admin)

    log_in(token=monitor)
    sees("#status td", "node1\nvoter")
    sees("#examined", "as of")
    sees("#figures", r"on 3 of 3 members.*Free disk\d.*Reads at node\d[\d.]+/s.*Writes at node\d[\d.]+/s")
    sees("#mesh .label", r"^(.* ms\n?){3}$")
    assert js("""(showStatus({...lastStatus, leader: 'node1', fault_tolerance: 0}),
        $('headline').firstChild.className)""") == "warn"
    assert texts("#tabs a") == ["Cluster", "Account", "Shards and standby"]
    assert not find("#ring").is_displayed() and not find("#timeline").is_displayed()
    pictures("monitor")
    log_out()

    script("location.hash = '#/keys'")  # A link leads to its view after the login.
    log_in(token=admin)
    sees(ROWS, "^app/\nother\nshared/$")
    token = administration()
    for key in "app/lock", "hidden-lock":
        js("call('PUT', `kv/${arguments[0]}?ttl=1h`, asArray('holder'))", key)
    log_out()

    reader(token)
    log_in(user="ann", password="wrong")
    sees("#login-note", "password is wrong")
