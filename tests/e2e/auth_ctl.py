"""The checks of auth_ctl.bats that need a terminal or a server of their own. raftkv-ctl is in PATH."""
import http.server
import os
import signal
import subprocess
import sys
import threading

import pexpect


def prompts():
    """The user carol has the password "carol-password" and the role admin."""
    signal.signal(signal.SIGINT, signal.SIG_DFL)

    def run(command, *answers):
        with pexpect.spawn(f"raftkv-ctl --user carol {command}", encoding="utf-8") as ctl:
            shown = ""
            for question, answer in answers:
                ctl.expect_exact(question)
                shown += ctl.before
                ctl.sendline(answer)
            shown += ctl.read()
        assert not any(answer in shown for _, answer in answers), shown
        return ctl.exitstatus, shown

    old, new = ("Password of carol: ", "carol-password"), ("New password of carol: ", "second one")
    status, shown = run("user password carol", old, new, ("Repeat it: ", "mistyped"))
    assert status == 2 and "differ" in shown, shown
    assert run("user password carol", old, new, ("Repeat it: ", new[1]))[0] == 0
    # The command of a lock is not asked again.
    status, shown = run("lock asked -- raftkv-ctl auth status", (old[0], new[1]))
    assert status == 0 and "carol" in shown, shown

    with pexpect.spawn("sh -c 'trap : INT; raftkv-ctl --user carol status; echo status $?; stty -a'",
                       encoding="utf-8") as shell:
        shell.expect(old[0])
        shell.sendintr()
        shell.expect("status 130")
        assert " echo " in shell.read()


def redirect():
    """Every request has the token, and the target of a redirect gets none."""
    seen = []

    class Handler(http.server.BaseHTTPRequestHandler):
        def answer(self):
            self.rfile.read(int(self.headers.get("Content-Length", 0)))
            seen.append((self.server, self.path.partition("?")[0], self.headers["Authorization"]))
            self.send_response(307)
            self.send_header("Location", f"http://127.0.0.1:{other.server_port}{self.path}")
            self.send_header("Content-Length", "0")
            self.end_headers()

        do_GET = do_PUT = answer

        def log_message(self, *_):
            pass

    first, other = (http.server.HTTPServer(("127.0.0.1", 0), Handler) for _ in range(2))
    for server in first, other:
        threading.Thread(target=server.serve_forever, daemon=True).start()
    done = subprocess.run(["raftkv-ctl", "--endpoints", f"http://127.0.0.1:{first.server_port}", "--timeout", "1s",
                           "put", "k", "v"], env={**os.environ, "RAFTKV_TOKEN": "rkv_1_hidden"}, capture_output=True)
    assert done.returncode == 5 and b"hidden" not in done.stderr, done
    assert set(seen) == {(first, path, "Bearer rkv_1_hidden") for path in ("/livez", "/kv/k")}, seen


{"prompts": prompts, "redirect": redirect}[sys.argv[1]]()
