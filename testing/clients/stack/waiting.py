"""Measures the memory of a blocking query on a stream of HTTP/2, and on a connection of its own."""

import os
import resource
import socket
import ssl
import struct
import urllib.request
from collections.abc import Callable
from pathlib import Path

from applications import AUTHORITY, HTTPS, create_certificates
from programs import LOCAL, RUTTER, api, start, until

# The queries of one batch, which fill one connection of HTTP/2.
BATCH = 250
MEASURED_BATCHES = 8

PREFACE = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
HEADERS = 1
SETTINGS = 4
END_OF_STREAM_AND_HEADERS = 0x1 | 0x4


def connect(context: ssl.SSLContext) -> ssl.SSLSocket:
    """A connection to the port for HTTPS."""
    plain = socket.create_connection((LOCAL, 8501))
    return context.wrap_socket(plain, server_hostname="localhost")


def frame(kind: int, flags: int, stream: int, payload: bytes) -> bytes:
    """A frame of HTTP/2."""
    return len(payload).to_bytes(3, "big") + struct.pack("!BBI", kind, flags, stream) + payload


def on_streams(path: str) -> list[ssl.SSLSocket]:
    """Sends a batch of requests over one connection."""
    context = ssl.create_default_context(cafile=AUTHORITY)
    context.set_alpn_protocols(["h2"])
    connection = connect(context)
    connection.sendall(PREFACE + frame(SETTINGS, 0, 0, b""))

    # Each header is a literal without compression (RFC 7541, section 6.2.2).
    headers = {":method": "GET", ":scheme": "https", ":authority": "localhost", ":path": path}
    block = "".join(f"\0{len(name):c}{name}{len(text):c}{text}" for name, text in headers.items())
    for stream in range(1, 2 * BATCH, 2):
        connection.sendall(frame(HEADERS, END_OF_STREAM_AND_HEADERS, stream, block.encode()))
    return [connection]


def on_connections(path: str) -> list[ssl.SSLSocket]:
    """Sends a batch of requests, each over its own connection."""
    context = ssl.create_default_context(cafile=AUTHORITY)
    connections = []
    for _ in range(BATCH):
        connection = connect(context)
        connection.sendall(f"GET {path} HTTP/1.1\r\nHost: localhost\r\n\r\n".encode())
        connections.append(connection)
    return connections


def wait_for_blocked(count: int) -> None:
    """Waits until the agent has this many blocking queries."""

    def is_reached() -> bool:
        url = f"http://{LOCAL}:8500/v1/agent/metrics?format=prometheus"
        with urllib.request.urlopen(url, timeout=20) as response:
            return f"rutter_http_blocked_queries {count}\n" in response.read().decode()

    until(f"{count} blocking queries", is_reached)


def kib_per_query(send_batch: Callable[[str], list[ssl.SSLSocket]]) -> float:
    """How much the memory of a new agent grows with each query. The first batch pays for what happens only once."""
    config = HTTPS + "limits { http_max_conns_per_client = 10000 }"
    agent = start(RUTTER, "agent", "-dev", "-hcl", config)
    until("the agent", lambda: api("kv/key", 1))
    path = f"/v1/kv/key?wait=10m&index={api('kv/key')[0]['ModifyIndex']}"

    connections = []
    sizes = []
    for batch in range(1 + MEASURED_BATCHES):
        connections += send_batch(path)
        wait_for_blocked((batch + 1) * BATCH)

        status = Path(f"/proc/{agent.pid}/status").read_text()
        sizes.append(int(status.split("RssAnon:")[1].split()[0]))

    agent.kill()
    agent.wait()
    return (sizes[-1] - sizes[0]) / (MEASURED_BATCHES * BATCH)


def compare_memory() -> None:
    """A stream needs no more than a connection."""
    create_certificates()
    os.environ["MIMALLOC_PURGE_DELAY"] = "0"
    _, most_files = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (most_files, most_files))

    stream = kib_per_query(on_streams)
    connection = kib_per_query(on_connections)

    print(f"A blocking query needs {stream:.1f} KiB on a stream, {connection:.1f} on a connection")
    assert stream <= connection
