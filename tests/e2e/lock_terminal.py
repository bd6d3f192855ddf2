"""Runs raftkv-ctl lock in an interactive shell. raftkv-ctl is in PATH, and RAFTKV_ENDPOINTS is set."""
import os
import signal

import pexpect

ASK = """raftkv-ctl lock terminal -- sh -c 'echo as""ks; read -r word </dev/tty; echo "got $word"'"""

signal.signal(signal.SIGINT, signal.SIG_DFL)  # a run in the background ignores it, and the shell would inherit that
os.environ.update(PS1="ready:", TERM="dumb", HISTFILE="")
with pexpect.spawn("bash --norc", encoding="utf-8", dimensions=(24, 500)) as shell:
    def start(line):
        shell.expect("ready:")
        shell.sendline(line)
        shell.expect("asks")

    start(ASK)
    shell.sendcontrol("z")
    shell.expect("cannot be suspended")
    shell.sendline("one")
    shell.expect("got one")

    # In a pipeline, the command gets the terminal when it needs it.
    start(f"{ASK} | cat")
    shell.sendline("two")
    shell.expect("got two")

    # A script gets the terminal back, and Ctrl-C ends the script too.
    with open("script", "w") as script:
        script.write(f'{ASK}\nread -r word; echo "script got $word"\n{ASK}\necho "went on"\n')
    start("bash script")
    shell.sendline("three\nfour")
    shell.expect("script got four")
    shell.expect("asks")
    shell.sendintr()
    assert shell.expect(["ready:", "went on"]) == 0
    shell.sendline('raftkv-ctl get terminal; echo "status $?"')
    shell.expect("status 1")
