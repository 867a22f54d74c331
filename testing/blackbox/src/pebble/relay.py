"""Stands between rutter and Pebble, so that a test can see, hold or refuse each request.

Usage: relay.py ADDRESS [--no-advice], in a directory with cert.pem and key.pem. The flag hides that Pebble advises
when to renew. Each request appends a line of JSON to requests.jsonl, and obeys the rules that rules.json has
at that moment:

- hold_before, hold_after: a part of a path. Such a request waits before or after Pebble gets it, until the rule changes.
- refuse: a part of a path. Such a request gets a rate limit, with retry_after seconds.
- lag: a part of a path. Such a request gets 404, as from a replica that is behind.
- hint: a Retry-After for each of Pebble's responses.
- advice: a window of RFC 9773 for all certificates, in place of Pebble's. It comes without Retry-After.
"""

import http.client
import http.server
import json
import pathlib
import ssl
import sys
import time
from typing import Any

ADDRESS = sys.argv[1]
PEBBLE_PORT = 14000
PASSED_HEADERS = {"content-type", "location", "replay-nonce", "retry-after"}


def rules() -> dict[str, Any]:
    current: dict[str, Any] = json.loads(pathlib.Path("rules.json").read_text())
    return current


class Relay(http.server.BaseHTTPRequestHandler):
    def note(self, event: str, text: str) -> None:
        line = {"event": event, "path": self.path, "client": self.client_address[0], "time": time.time(), "text": text}
        with open("requests.jsonl", "a") as log:
            log.write(json.dumps(line) + "\n")

    def is_subject_to(self, rule: str) -> bool:
        part = rules().get(rule)
        return part is not None and part in self.path

    def hold(self, rule: str) -> None:
        if self.is_subject_to(rule):
            self.note("held", "")
        while self.is_subject_to(rule):
            time.sleep(0.05)

    def respond(self, status: int, headers: dict[str, str], body: bytes) -> None:
        self.send_response(status)
        for name, value in {**headers, "Content-Length": str(len(body))}.items():
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(body)

    def relay(self) -> None:
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))

        if self.is_subject_to("refuse"):
            self.note("refused", "")
            problem = {"type": "urn:ietf:params:acme:error:rateLimited", "detail": "too many new orders"}
            self.respond(429, {"Retry-After": str(rules()["retry_after"])}, json.dumps(problem).encode())
        elif self.is_subject_to("lag"):
            self.note("missed", "")
            problem = {"type": "urn:ietf:params:acme:error:malformed", "detail": "not found"}
            self.respond(404, {}, json.dumps(problem).encode())
        elif self.path.startswith("/advice/"):
            self.respond(200, {}, json.dumps({"suggestedWindow": rules()["advice"]}).encode())
        else:
            self.hold("hold_before")
            self.forward(body)

    def forward(self, body: bytes) -> None:
        context = ssl.create_default_context(cafile="cert.pem")
        pebble = http.client.HTTPSConnection("127.0.0.1", PEBBLE_PORT, context=context)
        pebble.request(self.command, self.path, body, dict(self.headers.items()) | {"accept-encoding": "identity"})
        response = pebble.getresponse()
        content = response.read()

        if self.path == "/dir" and "advice" in rules():
            content = json.dumps(json.loads(content) | {"renewalInfo": f"https://{ADDRESS}/advice"}).encode()
        elif self.path == "/dir" and "--no-advice" in sys.argv:
            directory = json.loads(content)
            del directory["renewalInfo"]
            content = json.dumps(directory).encode()

        if response.status < 300:
            self.note("accepted", content.decode())
            self.hold("hold_after")
        headers = {name: value for name, value in response.getheaders() if name.lower() in PASSED_HEADERS}
        if "hint" in rules():
            headers["Retry-After"] = str(rules()["hint"])
        self.respond(response.status, headers, content)

    do_GET = do_HEAD = do_POST = relay


server = http.server.ThreadingHTTPServer((ADDRESS, 443), Relay)
tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
tls.load_cert_chain("cert.pem", "key.pem")
server.socket = tls.wrap_socket(server.socket, server_side=True, do_handshake_on_connect=False)
server.serve_forever()
