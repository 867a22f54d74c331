"""routed.py OWN_IP BALANCER ROOT HOST: runs two gRPC servers, and prints their ports.

For each line on stdin it then calls them through a load balancer, on one connection and on one stream.
"""

import json
import queue
import sys
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import grpc

DEADLINE_SECONDS = 600


def serve(address: str, name: str) -> tuple[grpc.Server, int]:
    def echo(messages: Iterator[bytes], _context: grpc.ServicerContext) -> Iterator[bytes]:
        yield from messages

    methods = {
        "Name": grpc.unary_unary_rpc_method_handler(lambda _request, _context: name.encode()),
        "Echo": grpc.stream_stream_rpc_method_handler(echo),
    }
    server = grpc.server(ThreadPoolExecutor(4), [grpc.method_handlers_generic_handler("test.Backend", methods)])
    port = server.add_insecure_port(f"{address}:0")
    server.start()
    return server, port


def main() -> None:
    own, balancer, root, host = sys.argv[1:5]
    servers = {name: serve(own, name) for name in ["one", "two"]}
    print(json.dumps({name: port for name, (_, port) in servers.items()}), flush=True)
    sys.stdin.readline()

    credentials = grpc.ssl_channel_credentials(Path(root).read_bytes())
    options = [("grpc.ssl_target_name_override", host), ("grpc.default_authority", host), ("grpc.enable_http_proxy", 0)]
    channel = grpc.secure_channel(f"ipv4:{balancer}:443", credentials, options)

    outgoing: queue.Queue[bytes] = queue.Queue()
    stream = channel.stream_stream("/test.Backend/Echo")(iter(outgoing.get, b""), timeout=DEADLINE_SECONDS)
    while True:
        names = {channel.unary_unary("/test.Backend/Name")(b"", timeout=DEADLINE_SECONDS).decode() for _ in range(4)}
        outgoing.put(b"still open")
        print(json.dumps({"names": sorted(names), "stream": next(stream).decode()}), flush=True)
        if not sys.stdin.readline():
            return


if __name__ == "__main__":
    main()
