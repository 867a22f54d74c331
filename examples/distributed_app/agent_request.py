"""Builds the requests to the agent, with the token that Consul's own clients would send."""

import os
import urllib.request
from pathlib import Path


def token() -> str:
    """The content of the file in CONSUL_HTTP_TOKEN_FILE, or else CONSUL_HTTP_TOKEN.

    The file is read for each request, because the agent replaces `services.token` when its machine joins again.
    """
    if file := os.environ.get("CONSUL_HTTP_TOKEN_FILE"):
        return Path(file).read_text().strip()
    return os.environ.get("CONSUL_HTTP_TOKEN", "")


def agent_request(agent: str, path: str, method: str = "GET", data: bytes | None = None) -> urllib.request.Request:
    """A request to the agent, which is given as HOST:PORT or as a URL."""
    base = agent if "://" in agent else "http://" + agent
    request = urllib.request.Request(base + path, data, method=method)

    if secret := token():
        # The token must not follow a redirect to another host.
        request.add_unredirected_header("X-Consul-Token", secret)
    return request
