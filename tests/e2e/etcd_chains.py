"""Chains of certificates with the verdicts of etcd 3.5.16 (Go 1.24), and a client and a server that present them.

    etcd_chains.py names                  lists the cases
    etcd_chains.py make NAME…             writes NAME.crt and NAME.key, the member's own files, and trusted.crt
    etcd_chains.py client WHO PORT        presents each chain that was made to this client port
    etcd_chains.py server WHO PORT…       presents each to the member that calls these peer ports
    etcd_chains.py check FILE             compares the output of raftkv-etcd check --client

WHO is etcd or raftkv. The certificates are encoded here, because openssl refuses to make the odd ones.
"""
import concurrent.futures
import functools
import ipaddress
import pathlib
import queue
import socket
import ssl
import subprocess
import sys
import time
import typing

# ---- DER


def der(tag, *parts):
    body = b"".join(parts)
    return bytes([tag]) + (bytes([len(body)]) if len(body) < 128 else
                           b"\x81" + bytes([len(body)]) if len(body) < 256 else b"\x82" + len(body).to_bytes(2)) + body


def sequence(*parts):
    return der(0x30, *parts)


def integer(value, tag=2):
    return der(tag, value.to_bytes(value.bit_length() // 8 + 1, signed=True))


def oid(text):
    first, second, *rest = map(int, text.split("."))
    return der(6, *(bytes([*(arc >> shift & 127 | 128 for shift in (21, 14, 7) if arc >> shift), arc & 127])
                    for arc in [40 * first + second, *rest]))


TRUE, NULL = der(1, b"\xff"), der(5)
UTF8, PRINTABLE = 12, 19


def name(common, tag=UTF8):
    return sequence(der(0x31, sequence(oid("2.5.4.3"), der(tag, common.encode()))))


def moment(days):
    return der(23, time.strftime("%y%m%d%H%M%SZ", time.gmtime(time.time() + days * 86400)).encode())


# ---- extensions

IDS = {"basic": "2.5.29.19", "usage": "2.5.29.15", "extended": "2.5.29.37", "names": "2.5.29.17",
       "constraints": "2.5.29.30", "key_id": "2.5.29.14", "issuer_id": "2.5.29.35", "policies": "2.5.29.32",
       "policy_constraints": "2.5.29.36", "netscape": "2.16.840.1.113730.1.1", "private": "1.2.3.4",
       "issuer_names": "2.5.29.18", "usage_again": "2.5.29.15"}
SIGNATURE, ENCIPHERMENT, CERT_SIGN = (der(3, bits) for bits in (b"\x07\x80", b"\x04\x30", b"\x02\x04"))
SERVER, CLIENT, CODE = (oid(f"1.3.6.1.5.5.7.3.{n}") for n in (1, 2, 3))
ANY_USAGE, GATED = oid("2.5.29.37.0"), oid("2.16.840.1.113730.4.1")
POLICY = sequence(sequence(oid("1.2.3.5")))
HERE = der(0x87, bytes([127, 0, 0, 1]))
DIRECTORY = der(0xa4, name("elsewhere"))


def dns(text):
    return der(0x82, text.encode())


def uri(text):
    return der(0x86, text.encode())


def mail(text):
    return der(0x81, text.encode())


def international_mail(text: str) -> bytes:
    return der(0xa0, oid("1.3.6.1.5.5.7.8.9"), der(0xa0, der(UTF8, text.encode())))


def network(text):
    net = ipaddress.ip_network(text)
    return der(0x87, net.network_address.packed, net.netmask.packed)


def permit(*bases):
    return sequence(der(0xa0, *map(sequence, bases)))


def exclude(*bases):
    return sequence(der(0xa1, *map(sequence, bases)))


# ---- keys and certificates

# The kind of a key is the first word of its name.
KINDS = {"ec": "EC -pkeyopt group:P-256", "p384": "EC -pkeyopt group:P-384", "k256": "EC -pkeyopt group:secp256k1",
         "rsa": "RSA -pkeyopt bits:2048", "rsa1024": "RSA -pkeyopt bits:1024", "ed25519": "ED25519", "ed448": "ED448",
         "rsalong": "RSA -pkeyopt bits:2048 -pkeyopt rsa_keygen_pubexp:4294967297"}
SHA256 = sequence(oid("2.16.840.1.101.3.4.2.1"), NULL)
PSS = "-digest sha256 -pkeyopt rsa_padding_mode:pss -pkeyopt rsa_pss_saltlen:"


def pss(salt):
    mask = sequence(oid("1.2.840.113549.1.1.8"), SHA256)
    parameters = sequence(der(0xa0, SHA256), der(0xa1, mask), der(0xa2, integer(salt)))
    return sequence(oid("1.2.840.113549.1.1.10"), parameters), PSS + str(salt)


ALGORITHMS = {"ec": (sequence(oid("1.2.840.10045.4.3.2")), "-digest sha256"),
              "sha1": (sequence(oid("1.2.840.10045.4.1")), "-digest sha1"),
              "sha224": (sequence(oid("1.2.840.10045.4.3.1")), "-digest sha224"),
              "rsa": (sequence(oid("1.2.840.113549.1.1.11"), NULL), "-digest sha256"),
              "pss": pss(32), "long salt": pss(64),
              "ed25519": (sequence(oid("1.3.101.112")), ""), "ed448": (sequence(oid("1.3.101.113")), "")}


def openssl(words):
    return subprocess.run(["openssl", *words.split()], stdout=subprocess.PIPE, check=True).stdout


@functools.cache
def public_key(key):
    openssl(f"genpkey -quiet -algorithm {KINDS[key.split('-')[0]]} -out key-{key}")
    return openssl(f"pkey -in key-{key} -pubout -outform DER")


def encode(c, issuer):
    extensions = [sequence(oid(IDS[short]), TRUE * (short == c.get("critical")), der(4, c[short]))
                  for short in IDS if c.get(short)]
    algorithm, options = ALGORITHMS[c.get("algorithm", issuer["key"].split("-")[0])]
    signed = sequence(der(0xa0, integer(c.get("version", 2))) if extensions else b"",
                      integer(c.get("serial", 1)), algorithm,
                      name(issuer["subject"], c.get("issuer_type", UTF8)),
                      sequence(*map(moment, c.get("days", (-1, 30)))),
                      name(c["subject"]), public_key(c["key"]), der(0xa3, sequence(*extensions)) if extensions else b"")
    pathlib.Path("unsigned").write_bytes(signed)
    public_key(signer := c.get("signer", issuer["key"]))
    signature = openssl(f"pkeyutl -sign -rawin -in unsigned -inkey key-{signer} {options}")
    return ssl.DER_cert_to_PEM_cert(sequence(signed, algorithm, der(3, b"\0", signature)))


# Each certificate is issued by the one before it, unless `by` is the index of another.
def root(**changes):
    return {"subject": "root", "key": "ec-root", "basic": sequence(TRUE), "usage": CERT_SIGN, "place": "trusted",
            "by": None, **changes}


def middle(**changes):
    return {"subject": "middle", "key": "ec-middle", "basic": sequence(TRUE), "usage": CERT_SIGN, "place": "sent",
            **changes}


def leaf(**changes):
    return {"subject": "leaf", "key": "ec-leaf", "usage": SIGNATURE, "extended": sequence(SERVER, CLIENT),
            "names": sequence(HERE), "place": "sent", **changes}


# ---- the cases


class Case(typing.NamedTuple):
    chain: list
    refusal: str = ""  # a part of RaftKV's message
    accepted_as: str = ""  # the side on which a refused chain is accepted
    only_here: bool = False  # etcd accepts it


def beneath(constraints, *names, **changes):
    return [root(), middle(constraints=constraints, **changes), leaf(names=sequence(HERE, *names))]


EXPIRED, UNKNOWN, NAMES = (-2, -1), "authority", "nameConstraints"
V1 = {"basic": None, "usage": None, "extended": None, "names": None}
CASES = {
    "plain": Case([root(), leaf()]),
    "intermediate": Case([root(), middle(), leaf()]),
    "root-is-sent": Case([root(place="trusted sent"), middle(), leaf()]),
    "trusted-intermediate": Case([root(place=""), middle(place="trusted"), leaf()]),
    "trusted-leaf": Case([root(place=""), leaf(place="trusted sent")]),
    "stranger": Case([root(place="sent"), leaf()], UNKNOWN),
    "missing-intermediate": Case([root(), middle(place=""), leaf()], UNKNOWN),
    "wrong-signature": Case([root(), leaf(signer="ec-other")], UNKNOWN),
    "wrong-signature-above": Case([root(), middle(signer="ec-other"), leaf()], UNKNOWN),
    "self-signed-with-roots-name": Case([root(), leaf(subject="root", by=None)], UNKNOWN),
    "issuer-in-other-encoding": Case([root(), leaf(issuer_type=PRINTABLE)], UNKNOWN),
    "roots-subject": Case([root(key_id=der(4, b"r")), leaf(subject="root")]),
    "roots-subject-throughout": Case([root(), middle(subject="root"), leaf(subject="root")]),
    "roots-subject-and-key": Case([root(), leaf(subject="root", key="ec-root")]),
    "root-reissued-as-leaf": Case([root(names=sequence(HERE)), leaf(subject="root", key="ec-root")], UNKNOWN),
    "second-root-of-a-name": Case([root(key="ec-other"), root(), leaf()]),
    "second-intermediate-of-a-name": Case([root(), middle(), middle(key="ec-other", by=0), leaf(by=1)]),
    "renewed-root": Case([root(serial=2), leaf(issuer_id=sequence(der(0xa1, DIRECTORY), integer(1, 0x82)))]),
    "other-key-id": Case([root(key_id=der(4, b"a")), leaf(issuer_id=sequence(der(0x80, b"b")))]),
    "expired-and-valid-root": Case([root(days=EXPIRED), root(serial=2), leaf()]),
    "expired-root-and-cross-signature": Case([root(), middle(), middle(place="trusted", by=None, days=EXPIRED),
                                              leaf()]),
    "expired-leaf": Case([root(), leaf(days=EXPIRED)], "expired"),
    "expired-intermediate": Case([root(), middle(days=EXPIRED), leaf()], "expired"),
    "expired-root": Case([root(days=EXPIRED), leaf()], "expired"),
    "early-leaf": Case([root(), leaf(days=(1, 2))], "not yet valid"),
    "no-digital-signature": Case([root(), leaf(usage=ENCIPHERMENT, key="rsa")]),
    "authority-as-leaf": Case([root(), leaf(basic=sequence(TRUE), usage=CERT_SIGN)]),
    "netscape-type": Case([root(), leaf(netscape=der(3, b"\x05\x20"))]),
    "no-usages": Case([root(usage=None), leaf(usage=None, extended=None)]),
    "any-usage": Case([root(), middle(extended=sequence(ANY_USAGE)), leaf(extended=sequence(ANY_USAGE))]),
    "only-server": Case([root(), leaf(extended=sequence(SERVER))], "extendedKeyUsage", "server"),
    "only-client": Case([root(), leaf(extended=sequence(CLIENT))], "extendedKeyUsage", "client"),
    "gated-cryptography": Case([root(), leaf(extended=sequence(GATED))], "extendedKeyUsage"),
    "intermediate-for-code": Case([root(), middle(extended=sequence(CODE)), leaf()], "extendedKeyUsage"),
    "root-for-servers": Case([root(extended=sequence(SERVER)), leaf()], "extendedKeyUsage", "server"),
    "issued-by-a-leaf": Case([root(), middle(basic=sequence()), leaf()], "basicConstraints"),
    "intermediate-without-constraints": Case([root(), middle(basic=None), leaf()], "basicConstraints"),
    "root-without-constraints": Case([root(basic=None), leaf()], "basicConstraints"),
    "root-may-not-sign": Case([root(usage=SIGNATURE), leaf()], "keyUsage"),
    "version-1-root": Case([root(**V1), leaf()]),
    "version-1-intermediate": Case([root(), middle(**V1), leaf()], "basicConstraints"),
    "version-1-leaf": Case([root(), leaf(**V1)], "name", "client"),
    "other-address": Case([root(), leaf(names=sequence(der(0x87, bytes([127, 0, 0, 2]))))], "name", "client"),
    "short-wildcard": Case([root(), leaf(names=sequence(HERE, dns("*.localhost")))]),
    "path-length-kept": Case([root(basic=sequence(TRUE, integer(1))), middle(basic=sequence(TRUE, integer(0))),
                              leaf()]),
    "path-too-long": Case([root(basic=sequence(TRUE, integer(0))), middle(), leaf()], "basicConstraints"),
    "path-too-long-by-renewal": Case([root(basic=sequence(TRUE, integer(0))), middle(subject="root"), leaf()],
                                     "basicConstraints"),
    "unknown-extension": Case([root(), leaf(private=NULL)]),
    "critical-unknown": Case([root(), leaf(private=NULL, critical="private")], "1.2.3.4"),
    "critical-unknown-in-root": Case([root(private=NULL, critical="private"), leaf()], "1.2.3.4"),
    "critical-netscape-type": Case([root(), leaf(netscape=der(3, b"\x06\xc0"), critical="netscape")], "nsCertType"),
    "critical-key-id": Case([root(), leaf(key_id=der(4, b"a"), critical="key_id")], "subjectKeyIdentifier"),
    "critical-policies": Case([root(), leaf(policies=POLICY, critical="policies")]),
    # OpenSSL cannot present a leaf with one of the next four flaws.
    "malformed-ignored-extensions": Case([root(), middle(netscape=NULL, issuer_names=NULL), leaf()]),
    "malformed-usage": Case([root(), middle(extended=NULL), leaf()], "extendedKeyUsage"),
    "repeated-extension": Case([root(), middle(usage_again=CERT_SIGN), leaf()], "keyUsage"),
    "empty-key-usage": Case([root(), middle(usage=der(3, b"\0")), leaf()]),
    "negative-serial": Case([root(), leaf(serial=-5)]),
    "names-permitted": Case(beneath(permit(dns("a.test"), network("127.0.0.0/8")), dns("x.a.test"),
                                    critical="constraints")),
    "host-not-permitted": Case(beneath(permit(dns("a.test")), dns("b.test")), NAMES),
    "address-excluded": Case(beneath(exclude(network("127.0.0.0/8"))), NAMES),
    "root-excludes-host": Case([root(constraints=exclude(dns("a.test"))), middle(),
                                leaf(names=sequence(HERE, dns("a.test")))],
                               NAMES),
    "root-excludes-intermediate": Case([root(constraints=exclude(dns("a.test"))),
                                        middle(names=sequence(dns("a.test"))), leaf()],
                                       NAMES),
    "common-name-not-permitted": Case([root(constraints=permit(dns("a.test"))), leaf(subject="b.test")]),
    "subdomains-permitted": Case(beneath(permit(uri("a.test"), mail("a.test")), uri("spiffe://x.a.test/y"),
                                         mail("y@x.a.test"))),
    "subdomain-excluded": Case(beneath(exclude(uri("a.test")), uri("spiffe://x.a.test/y")), NAMES),
    "colon-in-path": Case(beneath(permit(uri("a.test")), uri("spiffe://a.test/x:y"))),
    "user-hides-excluded": Case(beneath(exclude(uri("a.test")), uri("spiffe://u@a.test/x")), NAMES),
    "user-looks-permitted": Case(beneath(permit(uri("a.test")), uri("spiffe://a.test:p@b.test/x")), NAMES),
    "uri-of-address": Case(beneath(exclude(uri("a.test")), uri("https://10.0.0.1/")), NAMES),
    "uri-without-host": Case(beneath(exclude(dns("a.test")), uri("urn:x:y"))),
    "final-dot": Case(beneath(exclude(dns("a.test")), dns("a.test.")), NAMES),
    "empty-label": Case(beneath(permit(dns("a.test")), dns("x..a.test")), NAMES),
    "final-dot-in-uri": Case(beneath(exclude(uri("a.test")), uri("spiffe://a.test./x")), "subjectAltName"),
    "final-dot-in-mail": Case(beneath(exclude(mail("a.test")), mail("u@a.test.")), NAMES),
    "uri-of-one-slash": Case(beneath(permit(uri("a.test")), uri("spiffe:/a.test/x")), NAMES),
    "blank-in-path": Case(beneath(permit(uri("a.test")), uri("spiffe://a.test/x y"))),
    "zero-in-name": Case(beneath(permit(dns("a.test")), dns("b.test\0.a.test")), NAMES),
    "no-subtrees": Case(beneath(sequence()), NAMES),
    "empty-subtrees": Case(beneath(permit()), NAMES),
    "only-permitted-empty": Case(beneath(sequence(der(0xa0), der(0xa1, sequence(dns("b.test")))), dns("a.test"))),
    "empty-bases-permitted": Case(beneath(permit(dns(""), mail(""), uri("")), dns("a.test"), mail("u@a.test"),
                                          uri("x://a.test"))),
    "empty-host-excluded": Case(beneath(exclude(dns("")), dns("a.test")), NAMES),
    "empty-mail-excluded": Case(beneath(exclude(mail("")), mail("u@a.test")), NAMES),
    "empty-uri-excluded": Case(beneath(exclude(uri("")), uri("x://a.test")), NAMES),
    "dot-excluded": Case(beneath(exclude(dns(".")), dns("a.test")), NAMES),
    "only-subdomains-excluded": Case(beneath(exclude(dns(".a.test")), dns("a.test"), dns("xa.test"))),
    "capitals-excluded": Case(beneath(exclude(dns(".a.test")), dns("x.A.test")), NAMES),
    "part-of-a-label-permitted": Case(beneath(permit(dns("a.test")), dns("xa.test")), NAMES),
    "base-with-final-dot": Case(beneath(exclude(dns("a.test."))), NAMES),
    "base-with-two-dots": Case(beneath(exclude(uri("..a.test"))), NAMES),
    "base-with-blank": Case(beneath(exclude(mail("a b"))), NAMES),
    "base-beyond-ascii": Case(beneath(exclude(mail("\\ä@a.test"))), NAMES),
    "base-without-user": Case(beneath(exclude(mail("@a.test"))), NAMES),
    "base-of-uri-is-address": Case(beneath(exclude(uri("::1"))), NAMES),
    "base-without-mask": Case(beneath(exclude(der(0x87, bytes([10, 0, 0, 0])))), NAMES),
    "mask-with-gap": Case(beneath(exclude(der(0x87, bytes([10, 0, 0, 0, 255, 0, 255, 0])))), NAMES),
    "other-family-permitted": Case(beneath(permit(network("::/0"))), NAMES),
    "next-network-excluded": Case(beneath(exclude(network("127.0.0.2/31")))),
    "malformed-base-in-leaf": Case([root(), leaf(constraints=exclude(dns("a..test")))], NAMES),
    "minimum-and-maximum": Case(beneath(permit(dns("a.test") + integer(2, 0x80) + integer(3, 0x81)), dns("a.test"))),
    "minimum-of-excluded": Case(beneath(exclude(dns("a.test") + integer(2, 0x80)), dns("a.test")), NAMES),
    "quoted-mail-excluded": Case(beneath(exclude(mail("u@a.test")), mail('"u"@A.test')), NAMES),
    "escaped-mail-excluded": Case(beneath(exclude(mail('"u"@a.test')), mail("\\u@a.test")), NAMES),
    "quoted-mail-permitted": Case(beneath(permit(mail("u\\@\\ @a.test")), mail('"u@ "@a.test'))),
    "other-user-permitted": Case(beneath(permit(mail("u@a.test")), mail("U@a.test")), NAMES),
    "second-at-sign": Case(beneath(permit(mail("a.test")), mail("u@b.test@a.test")), NAMES),
    "open-quote": Case(beneath(exclude(dns("b.test")), mail('"u@a.test')), NAMES),
    "user-with-two-dots": Case(beneath(permit(mail("a.test")), mail("u..v@a.test")), NAMES),
    "mail-without-user": Case(beneath(exclude(dns("b.test")), mail("a.test")), NAMES),
    "international-mail": Case(beneath(permit(mail("a.test")), international_mail("ü@b.test"))),
    "name-beyond-ascii": Case([root(), leaf(names=sequence(HERE, mail("ü@a.test")))], "subjectAltName"),
    "short-address": Case([root(), leaf(names=sequence(HERE, der(0x87, b"abc")))], "subjectAltName"),
    "free-uri-with-empty-label": Case([root(), leaf(names=sequence(HERE, uri("x://a..test")))], "subjectAltName"),
    "free-names": Case([root(), leaf(names=sequence(HERE, dns("a..test."), mail("u"), uri("x://[::1]:1/"),
                                                    uri("x://a.test.:1")))]),
    "long-exponent": Case([root(), middle(key="rsalong"), leaf(algorithm="rsa")], UNKNOWN),
    "old-intermediate": Case([root(), middle(version=1), leaf()], "invalid CA"),
    "directory-not-permitted": Case(beneath(permit(DIRECTORY))),
    "critical-directory": Case(beneath(exclude(DIRECTORY), critical="constraints"), NAMES),
    "policy-demanded": Case([root(), middle(policies=POLICY, policy_constraints=sequence(integer(0, 0x80))),
                             leaf(policies=POLICY)]),
    "policy-missing": Case([root(), middle(policies=POLICY, policy_constraints=sequence(integer(0, 0x80))), leaf()],
                           "policyConstraints"),
    "ed25519": Case([root(key="ed25519"), leaf(key="p384")]),
    "ed448": Case([root(), middle(key="ed448"), leaf()], "algorithm"),
    "other-curve": Case([root(), middle(key="k256"), leaf(algorithm="ec")], "algorithm"),
    "pss": Case([root(key="rsa"), leaf(algorithm="pss")]),
    "pss-with-long-salt": Case([root(key="rsa"), leaf(algorithm="long salt")], "algorithm"),
    "sha224": Case([root(), leaf(algorithm="sha224")], "algorithm"),
    "sha1": Case([root(), leaf(algorithm="sha1")], "too weak"),
    "sha1-with-roots-subject": Case([root(), leaf(algorithm="sha1", subject="root")], "too weak"),
    "sha1-root": Case([root(algorithm="sha1"), leaf()]),
    "sixteen-intermediates": Case([root(), *(middle(subject=f"{i}") for i in range(16)), leaf()]),
    "seventeen-intermediates": Case([root(), *(middle(subject=f"{i}") for i in range(17)), leaf()], UNKNOWN,
                                    only_here=True),
    "short-root": Case([root(key="rsa1024", algorithm="rsa"), leaf(algorithm="rsa")], "too weak", only_here=True),
}


def write(label, chain, trusted):
    """The label makes the subjects unique, so that one member can trust the authorities of all cases."""
    chain = [{**c, "subject": f"{label}-{c['subject']}"} for c in chain]
    sent = ""
    for i, c in enumerate(chain):
        by = c.get("by", i - 1)
        text = encode(c, c if by is None else chain[by])
        trusted.write(text * ("trusted" in c["place"]))
        sent = text * ("sent" in c["place"]) + sent
    pathlib.Path(f"{label}.crt").write_text(sent)
    pathlib.Path(f"{label}.key").write_text(pathlib.Path(f"key-{chain[-1]['key']}").read_text())


def names():
    print(*CASES, sep="\n")


def make(*labels):
    with open("trusted.crt", "w") as trusted:
        write("own", [root(), leaf()], trusted)
        for label in labels:
            write(label, CASES[label].chain, trusted)


# ---- presenting them


def made():
    labels = [label for label in CASES if pathlib.Path(f"{label}.crt").exists()]
    assert labels
    return labels


def context_of(label, protocol):
    context = ssl.SSLContext(protocol)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    context.set_ciphers("DEFAULT:@SECLEVEL=0")
    context.load_cert_chain(f"{label}.crt", f"{label}.key")
    return context


def compare(who, side, verdicts):
    """A verdict is "" or the text of a refusal. Only RaftKV's answers to clients are read for their cause."""
    wrong = 0
    for label in made():
        case, got = CASES[label], verdicts[label]
        accepted = not case.refusal or case.accepted_as == side or (case.only_here and who == "etcd")
        explained = (who, side) != ("raftkv", "client") or case.refusal in got.replace(label, "")
        if accepted != (not got) or (got and not explained):
            wrong += 1
            expected = "success" if accepted else case.refusal
            print(f"{label}, as a {side} of {who}: expected {expected}, got: {got or 'success'}")
    sys.exit(wrong > 0)


def ask(label, port):
    context = context_of(label, ssl.PROTOCOL_TLS_CLIENT)
    try:
        with context.wrap_socket(socket.create_connection(("127.0.0.1", port), 60)) as s:
            s.sendall(b"GET /version HTTP/1.1\r\nHost: 127.0.0.1\r\nConnection: close\r\n\r\n")
            answer = s.makefile("rb").read().decode()
    except (ssl.SSLError, BrokenPipeError, ConnectionResetError) as error:
        return str(error)
    return "" if answer.startswith("HTTP/1.1 200") else answer.partition("\r\n\r\n")[2] or "no answer"


def client(who, port):
    compare(who, "client", {label: ask(label, int(port)) for label in made()})


def await_verdict(label, listener):
    """A caller that accepts the chain sends a request, and one that refuses it an alert. Others have given up."""
    context = context_of(label, ssl.PROTOCOL_TLS_SERVER)
    context.num_tickets = 0
    for _ in range(100):
        connection = listener.accept()[0]
        connection.settimeout(60)
        try:
            with context.wrap_socket(connection, server_side=True) as s:
                if s.recv(1):
                    return ""
        except (ssl.SSLError, ConnectionError) as error:
            if "ALERT" in str(error):
                return str(error)
    raise AssertionError(f"{label}: no verdict")


def server(who, *ports):
    listeners = queue.Queue()
    for port in ports:
        listener = socket.create_server(("127.0.0.1", int(port)))
        listener.settimeout(60)
        listeners.put(listener)

    def present(label):
        listener = listeners.get()
        try:
            return label, await_verdict(label, listener)
        finally:
            listeners.put(listener)

    with concurrent.futures.ThreadPoolExecutor(len(ports)) as pool:
        compare(who, "server", dict(pool.map(present, made())))


def check(path):
    verdicts = {}
    for words in map(str.split, pathlib.Path(path).read_text().splitlines()):
        if words[:1] == ["client"]:
            verdicts[words[1].removesuffix(".crt")] = ""
        elif words[:2] == ["problem", "--client"]:
            verdicts[words[2].removesuffix(".crt:")] = " ".join(words[3:])
    compare("raftkv", "client", verdicts)


if __name__ == "__main__":
    commands = {"names": names, "make": make, "client": client, "server": server, "check": check}
    commands[sys.argv[1]](*sys.argv[2:])
