"""Servers on the loopback interface that take notifications, and keep what they got."""
import base64
import dataclasses
import email
import email.message
import email.policy
import http.server
import json
import pathlib
import socketserver
import ssl
import threading
import time
from typing import Any

from .waiting import wait_for


def server_context(directory: pathlib.Path) -> ssl.SSLContext:
    """For the certificate "server" of pki.company()."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(directory / "server.crt", directory / "server.key")
    return context


class _Server(socketserver.ThreadingTCPServer):
    daemon_threads = True
    request_queue_size = 32

    def __init__(self, handler: type[socketserver.BaseRequestHandler], scheme: str) -> None:
        super().__init__(("127.0.0.1", 0), handler)
        self.url = f"{scheme}://127.0.0.1:{self.server_address[1]}"
        threading.Thread(target=self.serve_forever, args=(0.05,), daemon=True).start()

    def handle_error(self, request: Any, client_address: Any) -> None:
        """Clients hang up on bad certificates and long answers."""

    def close(self) -> None:
        self.shutdown()
        self.server_close()


@dataclasses.dataclass
class Request:
    path: str
    headers: email.message.Message
    body: dict[str, Any]
    received_at: float  # time.monotonic()


class _HttpHandler(http.server.BaseHTTPRequestHandler):
    server: "HttpReceiver"

    def setup(self) -> None:
        if self.server.tls:
            self.request = self.server.tls.wrap_socket(self.request, server_side=True)
        super().setup()

    def do_POST(self) -> None:
        body = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        status, answer = self.server.answers.get(self.path, (200, b"ok"))
        pauses = self.server.pauses.get(self.path)
        pause = pauses.pop(0) if pauses else None
        self.server.requests.append(Request(self.path, self.headers, body, time.monotonic()))
        if gate := self.server.gates.get(self.path):
            gate.wait()
        self.send_response(429 if pause else status)
        if pause:
            self.send_header("Retry-After", pause)
        self.send_header("Location", self.server.url + "/redirected")
        self.send_header("Content-Length", str(len(answer)))
        self.end_headers()
        self.wfile.write(answer)

    def log_message(self, format: str, *args: Any) -> None:
        pass


class HttpReceiver(_Server):
    """By path, `answers` has the status and body of the answer, `gates` an event that the answer waits for, and
    `pauses` the values of Retry-After with which the next requests are turned away."""

    def __init__(self, tls: ssl.SSLContext | None = None) -> None:
        self.tls = tls
        self.requests: list[Request] = []
        self.answers: dict[str, tuple[int, bytes]] = {}
        self.pauses: dict[str, list[str]] = {}
        self.gates: dict[str, threading.Event] = {}
        super().__init__(_HttpHandler, "https" if tls else "http")

    def matching(self, path: str, **fields: Any) -> list[Request]:
        return [r for r in list(self.requests) if r.path == path and fields.items() <= r.body.items()]

    def await_request(self, path: str, number: int = 1, **fields: Any) -> Request:
        wait_for(lambda: len(self.matching(path, **fields)) >= number, f"{path} has got {number} of {fields}")
        return self.matching(path, **fields)[number - 1]


@dataclasses.dataclass
class Mail:
    recipients: list[str]
    login: list[str]
    encrypted: bool
    message: email.message.Message


class _SmtpHandler(socketserver.StreamRequestHandler):
    server: "SmtpReceiver"

    def reply(self, *lines: str) -> None:
        self.request.sendall("".join(line + "\r\n" for line in lines).encode())

    def encrypt(self) -> None:
        assert self.server.tls
        self.request = self.server.tls.wrap_socket(self.request, server_side=True)
        self.rfile = self.request.makefile("rb")

    def read_message(self) -> email.message.Message:
        content = b""
        while (line := self.rfile.readline()) not in (b".\r\n", b""):
            content += line.removeprefix(b".")
        return email.message_from_bytes(content, policy=email.policy.default)

    def handle(self) -> None:
        if self.server.url.startswith("smtps"):
            self.encrypt()
        self.reply("220 ready")
        login: list[str] = []
        recipients: list[str] = []
        while line := self.rfile.readline().decode().strip():
            encrypted = isinstance(self.request, ssl.SSLSocket)
            command = line.split()[0]
            if command == "EHLO":
                self.reply("250-hello", "250 STARTTLS" if self.server.tls and not encrypted else "250 AUTH PLAIN")
            elif command == "STARTTLS":
                self.reply("220 go ahead")
                self.encrypt()
            elif command == "AUTH":
                self.reply("334 ")
                login = base64.b64decode(self.rfile.readline()).decode().split("\0")[1:]
                self.reply("535 no" if "wrong" in login[1] else "235 welcome")
            elif command == "RCPT":
                recipients.append(line.partition(":")[2].strip("<>"))
                self.reply("550 no such user" if "nobody@" in line else "250 ok")
            elif command == "DATA":
                self.reply("354 go ahead")
                self.server.mails.append(Mail(recipients, login, encrypted, self.read_message()))
                self.reply("250 ok")
            else:
                self.reply("221 bye" if command == "QUIT" else "250 ok")


class SmtpReceiver(_Server):
    """Offers STARTTLS if it has `tls`. Refuses mail for "nobody", and passwords that contain "wrong"."""

    def __init__(self, tls: ssl.SSLContext | None = None, scheme: str = "smtp") -> None:
        self.tls = tls
        self.mails: list[Mail] = []
        super().__init__(_SmtpHandler, scheme)

    def await_mail(self, subject: str) -> Mail:
        mail: Mail = wait_for(lambda: next((m for m in list(self.mails) if subject in m.message["Subject"]), None),
                              f'a mail says "{subject}"')
        return mail
