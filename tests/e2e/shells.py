"""Presses Tab in real shells, and looks at what the program then gets: shells.py PREFIX URL"""
import os
import subprocess
import sys
from pathlib import Path

import pexpect

prefix, url = sys.argv[1:]
SHELLS = {
    "bash --norc": ". /usr/share/bash-completion/bash_completion; PS1=rea''dy:",
    "zsh -f": f"fpath=({prefix}/share/zsh/site-functions $fpath); autoload compinit; compinit -uD; PS1=rea''dy:",
    "fish": "set fish_autosuggestion_enabled 0; function fish_prompt; echo rea''dy:; end",
}
ODD = "a $(touch ran) `touch ran`;|&>ran *?[x]{1,2} !! #\\ \\n ü=:'\""
KEYS = [ODD, "b:c=d@e", "c'", "d e/f", "$HOME", "'quoted'", "folder", "e\\x"]
CASES = [  # typed before Tab, and the last argument then
    ("ctl lead", "leader"),
    ("ctl --consistency=st", "--consistency=stale"),
    ("ctl --consistency st", "stale"),
    (f"ctl --endpoints {url} leader transfer ", "node1"),
    ("ctl fault add drop pee\t", "peer=node1"),
    ("ctl get a", ODD),
    ("ctl get 'a", ODD),
    ('ctl get "a', ODD),
    ("ctl get b:c=", "b:c=d@e"),
    ("ctl get b:c=d@", "b:c=d@e"),
    ("ctl get 'c", "c'"),
    ("ctl get d\\ e", "d e/f"),
    ("ctl get 'd e", "d e/f"),
    ("ctl get 'e\\x", "e\\x"),
    ("ctl get \\$", "$HOME"),
    ("ctl get \\'", "'quoted'"),
    ("ctl get fol", "folder"),
    ("ctl put k val", "val"),
    ("ctl put k --file val", "value 1.json"),
    ("ctl put k --file=val", "--file=value 1.json"),
    ("node --data-dir val", "val"),
    ("node --data-dir fol\tin", "folder/inner/"),
    ("node --wai", "--waiting"),
    ("check run --faults kill,transf", "kill,transfer"),
    ("bench com", "compare"),
]

here = Path.cwd()
os.environ.update(RAFTKV_ENDPOINTS=url, RAFTKV_TIMEOUT="30s", HOME=str(here), TERM="dumb", LC_ALL="C.UTF-8",
                  XDG_DATA_DIRS=f"{prefix}/share", XDG_DATA_HOME=str(here), XDG_CONFIG_HOME=str(here),
                  PATH=f"{here}/bin:/usr/bin:/bin")
for folder in "bin", "folder/inner", "fish/generated_completions":  # or fish reads all man pages
    Path(folder).mkdir(parents=True)
Path("value 1.json").touch()
for program in Path(prefix, "bin").iterdir():
    shim = Path("bin", program.name)
    shim.write_text(f'#!/bin/sh\n[ "$1" != __complete ] || exec "{program}" "$@"\n'
                    'for last; do :; done; printf "<<%s>>\\n" "$last"\n')
    shim.chmod(0o755)
for key in KEYS:
    subprocess.run([f"{prefix}/bin/raftkv-ctl", "put", "--if-absent", key, "1"], check=True, capture_output=True)

wrong = []
for command, setup in SHELLS.items():
    with pexpect.spawn(command, encoding="utf-8", dimensions=(24, 500)) as shell:
        shell.delaybeforesend = None
        shell.sendline(setup)
        for typed, wanted in CASES:
            shell.expect("ready:")
            shell.sendline(f"raftkv-{typed}\t")
            if shell.expect(["<<(.*)>>", pexpect.TIMEOUT]):
                sys.exit(f"{command}: {typed}: nothing ran: {shell.before!r}")
            if shell.match[1] not in (wanted, wanted.rstrip("/")):
                wrong.append(f"{command}: {typed}: got {shell.match[1]!r}, not {wanted!r}")
assert not Path("ran").exists()
sys.exit("\n".join(wrong) or None)
