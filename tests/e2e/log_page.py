"""Prints the page of GET /log in the named file as JSON, from the layout that lib/api/log_page.c describes."""

import json
import struct
import sys
from pathlib import Path

ENTRY_HEAD = struct.Struct("<QQBII")
FIELDS = "head", "crc", "after", "term", "complete_ms", "version", "shard_revision", "bytes", "flags"

body = Path(sys.argv[1]).read_bytes()
page = dict(zip(FIELDS, struct.unpack_from("<IIQQQQQII", body), strict=True))
page["serves"] = bool(page["flags"] & 1)
page["end"] = [page["after"], page["term"], page["crc"]]
at = page["head"]
while at < len(body):
    index, term, _, crc, size = ENTRY_HEAD.unpack_from(body, at)
    assert index == page["end"][0] + 1
    page["end"] = [index, term, crc]
    at += ENTRY_HEAD.size + size
assert at == len(body) == page["head"] + page["bytes"]
print(json.dumps(page))
