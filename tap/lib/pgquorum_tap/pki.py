"""Certificates as an administrator, or an accident, makes them: with the openssl program."""
import os
import subprocess
import tempfile

CONFIG = """
[ca]
default_ca = cluster
[cluster]
database = {work}/index.txt
serial = {work}/serial
new_certs_dir = {work}
default_md = sha256
policy = any
copy_extensions = copy
unique_subject = no
[any]
commonName = supplied
"""


def _openssl(*words, **options):
    subprocess.run(["openssl", *map(str, words)], check=True, capture_output=True, **options)


def _put(path, content):
    """New content, the owner and the mode as before."""
    path.write_bytes(content)


def renew(pki, begins, ends, authority=None):
    """A certificate for the node's own key, with the same names, signed by the authority in the directory
    `authority`, or in `pki`. Times: YYYYMMDDHHMMSSZ."""
    authority = authority or pki
    with tempfile.TemporaryDirectory() as work:
        for name, content in (("index.txt", ""), ("serial", os.urandom(8).hex()), ("ca.cnf", CONFIG.format(work=work))):
            with open(f"{work}/{name}", "w", encoding="ascii") as out:
                out.write(content)
        _openssl("x509", "-x509toreq", "-in", pki / "node.crt", "-signkey", pki / "node.key", "-copy_extensions", "copy",
                 "-out", f"{work}/request")
        _openssl("ca", "-batch", "-notext", "-config", f"{work}/ca.cnf", "-cert", authority / "ca.crt", "-keyfile",
                 authority / "ca.key", "-in", f"{work}/request", "-out", f"{work}/node.crt", "-startdate", begins,
                 "-enddate", ends)
        with open(f"{work}/node.crt", "rb") as made:
            _put(pki / "node.crt", made.read())


def expired(pki, authority=None):
    renew(pki, "20200101000000Z", "20210101000000Z", authority)


def self_made(pki, name):
    """An authority that nobody knows, and a certificate of it."""
    with tempfile.TemporaryDirectory() as work:
        for who in ("ca", "node"):
            _openssl("ecparam", "-name", "prime256v1", "-genkey", "-noout", "-out", f"{work}/{who}.key")
        _openssl("req", "-x509", "-new", "-key", f"{work}/ca.key", "-subj", "/CN=stranger CA", "-days", "30", "-out",
                 f"{work}/ca.crt")
        _openssl("req", "-new", "-key", f"{work}/node.key", "-subj", f"/CN={name}", "-out", f"{work}/request")
        _openssl("x509", "-req", "-in", f"{work}/request", "-CA", f"{work}/ca.crt", "-CAkey", f"{work}/ca.key",
                 "-CAcreateserial", "-days", "30", "-out", f"{work}/node.crt")
        for file in ("ca.crt", "ca.key", "node.crt", "node.key"):
            with open(f"{work}/{file}", "rb") as made:
                _put(pki / file, made.read())


def new_key(pki):
    """Another key, and a certificate for it with the same names, signed by the authority in `pki`."""
    with tempfile.TemporaryDirectory() as work:
        _openssl("genpkey", "-algorithm", "EC", "-pkeyopt", "ec_paramgen_curve:P-256", "-out", f"{work}/node.key")
        _openssl("x509", "-in", pki / "node.crt", "-signkey", f"{work}/node.key", "-out", f"{work}/rekeyed")
        _openssl("x509", "-x509toreq", "-in", f"{work}/rekeyed", "-signkey", f"{work}/node.key", "-copy_extensions", "copy",
                 "-out", f"{work}/request")
        _openssl("x509", "-req", "-in", f"{work}/request", "-CA", pki / "ca.crt", "-CAkey", pki / "ca.key",
                 "-copy_extensions", "copy", "-days", "3650", "-out", f"{work}/node.crt")
        for file in ("node.key", "node.crt"):
            with open(f"{work}/{file}", "rb") as made:
                _put(pki / file, made.read())


def company(directory):
    """A user's own authority (ca.crt), with NAME.crt and NAME.key for "server" (localhost, 127.0.0.1) and the clients
    "alice" and "mallory". Its revocation list (ca.crl) holds mallory."""
    request = ("req", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes")
    authority = ("ca", "-batch", "-config", "ca.cnf", "-cert", "ca.crt", "-keyfile", "ca.key")
    for name, content in (("index.txt", ""), ("serial", "01"), ("ca.cnf", CONFIG.format(work="."))):
        (directory / name).write_text(content, encoding="ascii")
    _openssl(*request, "-x509", "-subj", "/CN=company CA", "-keyout", "ca.key", "-out", "ca.crt", cwd=directory)
    for name in ("server", "alice", "mallory"):
        _openssl(*request, "-subj", f"/CN={name}", "-addext", "subjectAltName=DNS:localhost,IP:127.0.0.1",
                 "-keyout", f"{name}.key", "-out", "request", cwd=directory)
        _openssl(*authority, "-notext", "-days", "30", "-in", "request", "-out", f"{name}.crt", cwd=directory)
    _openssl(*authority, "-revoke", "mallory.crt", cwd=directory)
    _openssl(*authority, "-gencrl", "-crldays", "30", "-out", "ca.crl", cwd=directory)
    return directory
