"""flipped.py RAFTKV_CHECK BACKUP [STRIDE]: flips a bit of each byte in turn, or of every STRIDEth.

It fails unless all of these files are refused.
"""
import os
import subprocess
import sys
import tempfile

AT_ONCE = 256
check, path = sys.argv[1:3]
with open(path, 'rb') as file:
    whole = file.read()
places = range(0, len(whole), int(sys.argv[3]) if sys.argv[3:] else 1)
refused = 0
with tempfile.TemporaryDirectory(dir=os.path.dirname(os.path.abspath(path))) as room:
    names = [f'{room}/{number}' for number in range(AT_ONCE)]
    files = [os.open(name, os.O_WRONLY | os.O_CREAT, 0o600) for name in names]
    for first in range(0, len(places), AT_ONCE):
        batch = places[first:first + AT_ONCE]
        for at, fd in zip(batch, files):
            os.pwrite(fd, whole[:at] + bytes([whole[at] ^ 1 << at % 8]) + whole[at + 1:], 0)
        said = subprocess.run([check, 'backup', *names[:len(batch)]], stdout=subprocess.PIPE, check=False)
        refused += said.stdout.count(b'WRONG: ') if said.returncode == 9 else 0
print(f'wrong bytes:       {refused} of {len(places)} refused')
sys.exit(refused != len(places))
