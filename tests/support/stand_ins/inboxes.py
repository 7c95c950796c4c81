"""An HTTP server and a mail server on loopback that keep what they are sent."""

import base64
import email
import email.policy
import json
import socketserver
import ssl
import threading
from dataclasses import dataclass
from http.server import BaseHTTPRequestHandler


class Inbox(socketserver.ThreadingTCPServer):
    """A context manager. With `certificate` it speaks TLS: at once, or after STARTTLS."""

    daemon_threads = True

    def __init__(self, handler, certificate=None, *, starttls=False):
        super().__init__(("127.0.0.1", 0), handler)
        self.where = f"127.0.0.1:{self.server_address[1]}"
        self.got, self.refused, self.status, self.starttls, self.tls = [], [], 200, starttls, None
        self.body = b""
        self.mechanism = "PLAIN"
        self.logins = []
        """The user and password of each attempt to sign in to the mail server, and whether they came encrypted."""
        self.may_answer = threading.Event()
        """While it is cleared, the server keeps a message but does not confirm it."""
        self.may_answer.set()
        if certificate:
            self.tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            self.tls.load_cert_chain(*certificate)
        threading.Thread(target=self.serve_forever, args=(0.02,), daemon=True).start()

    def finish_request(self, request, address):
        if self.tls and not self.starttls:
            with self.tls.wrap_socket(request, server_side=True) as secured:
                super().finish_request(secured, address)
        else:
            super().finish_request(request, address)

    def handle_error(self, *_):
        """Clients hang up on a certificate that they do not trust."""

    def __exit__(self, *_):
        self.may_answer.set()
        self.shutdown()
        self.server_close()

    def titles(self):
        return [each.json["title"] for each in self.got if each.json]


@dataclass
class Request:
    method: str
    path: str
    authorization: str | None
    json: dict | None


class Http(BaseHTTPRequestHandler):
    def do_POST(self):
        body, status = self.rfile.read(int(self.headers.get("content-length", 0))), self.server.status
        request = Request(self.command, self.path, self.headers["authorization"], json.loads(body) if body else None)
        (self.server.got if status == 200 else self.server.refused).append(request)
        self.server.may_answer.wait()
        self.send_response(status, f"about {self.path}")
        self.send_header("Location", "/elsewhere")
        self.end_headers()
        self.wfile.write(self.server.body)

    def do_GET(self):
        self.do_POST()

    def log_message(self, *_):
        pass


@dataclass
class Mail:
    login: tuple[str, ...]
    is_encrypted: bool
    recipients: list[str]
    message: email.message.EmailMessage


class Smtp(socketserver.StreamRequestHandler):
    """Refuses the password `wrong` and the mailbox `nobody`."""

    def handle(self):
        login, recipients = (), []
        self.say("220 ready")
        while line := self.rfile.readline().decode().strip():
            verb, is_encrypted = line.split()[0].upper(), isinstance(self.connection, ssl.SSLSocket)
            if verb == "EHLO":
                self.say("250-hello", *["250-STARTTLS"] * self.server.starttls, f"250 AUTH {self.server.mechanism}")
            elif verb == "STARTTLS":
                self.say("220 go on")
                self.finish()
                self.request = self.server.tls.wrap_socket(self.connection, server_side=True)
                self.setup()
            elif verb == "AUTH":
                login = self.read_login(*line.split()[1:])
                self.server.logins.append((*login, is_encrypted))
                self.say("535 not wrong" if login[1] == "wrong" else "235 welcome")
            elif verb == "RCPT" and "<nobody@" in line:
                self.say("550 unknown")
            elif verb == "DATA":
                self.say("354 go on")
                data = b"".join(iter(self.rfile.readline, b".\r\n"))
                assert data.isascii()
                message = email.message_from_bytes(data, policy=email.policy.default)
                self.server.got.append(Mail(login, is_encrypted, recipients, message))
                self.server.may_answer.wait()
                self.say("250 taken" if self.server.status == 200 else "451 try again")
            else:
                recipients += [line.partition("<")[2].rstrip(">")] * (verb == "RCPT")
                self.say("221 bye" if verb == "QUIT" else "250 fine")
        self.connection.close()

    def read_login(self, mechanism, first_answer=""):
        assert mechanism == self.server.mechanism
        first = base64.b64decode(first_answer).decode() or self.ask(b"Username:" if mechanism == "LOGIN" else b"")
        return (first, self.ask(b"Password:")) if mechanism == "LOGIN" else tuple(first.split("\0")[1:])

    def ask(self, challenge):
        self.say(f"334 {base64.b64encode(challenge).decode()}")
        return base64.b64decode(self.rfile.readline()).decode()

    def say(self, *lines):
        self.wfile.write("".join(f"{line}\r\n" for line in lines).encode())
