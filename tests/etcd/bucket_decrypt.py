"""Opens an archive's object by the description in lib/archive/envelope.h:  bucket_decrypt.py KEY_FILE NAME <OBJECT"""
import struct
import subprocess
import sys
from pathlib import Path

from cryptography.hazmat.primitives.ciphers.aead import AESGCM
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.kdf.hkdf import HKDF

secret = bytes.fromhex(Path(sys.argv[1]).read_text().strip().split("_")[-1])
header = sys.stdin.buffer.read(40)
magic, length, salt = struct.unpack("<4sI32s", header)
key = HKDF(SHA256(), 32, salt, b"raftkv archive object").derive(secret)
frame = AESGCM(key).decrypt(bytes(12), sys.stdin.buffer.read(), header + sys.argv[2].encode())
contents = subprocess.check_output(["zstd", "-d"], input=frame)
assert (magic, length) == (b"RKVA", len(contents))
sys.stdout.buffer.write(contents)
