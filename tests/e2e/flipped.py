"""flipped.py RAFTKV_CHECK BACKUP: flips a bit of each byte in turn; fails unless all of these files are refused."""
import os
import subprocess
import sys
import tempfile

AT_ONCE = 256
check, path = sys.argv[1:]
with open(path, 'rb') as file:
    whole = file.read()
refused = 0
with tempfile.TemporaryDirectory(dir=os.path.dirname(os.path.abspath(path))) as room:
    names = [f'{room}/{number}' for number in range(AT_ONCE)]
    files = [os.open(name, os.O_WRONLY | os.O_CREAT, 0o600) for name in names]
    for first in range(0, len(whole), AT_ONCE):
        for at, fd in enumerate(files, first):
            os.pwrite(fd, whole[:at] + bytes([whole[at] ^ 1 << at % 8]) + whole[at + 1:], 0)
        said = subprocess.run([check, 'backup', *names], stdout=subprocess.PIPE, check=False)
        refused += said.stdout.count(b'WRONG: ') if said.returncode == 9 else 0
print(f'wrong bytes:       {refused} of {len(whole)} refused')
sys.exit(refused != len(whole))
