"""A web server that says where it runs. Both Marathon and `rutter run` pass it HOST and PORT."""

import os
import socket
from http.server import BaseHTTPRequestHandler
from socketserver import ThreadingTCPServer

PORT = int(os.environ["PORT"])


class Handler(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        self.send_response(200)
        self.end_headers()
        self.wfile.write(f"Hello from {socket.gethostname()}, port {PORT}\n".encode())


if __name__ == "__main__":
    ThreadingTCPServer((os.environ["HOST"], PORT), Handler).serve_forever()
