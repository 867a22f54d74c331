"""An HTTP client that knows the API only from its OpenAPI document, and notes where the two disagree."""
import http.client
import json
import re
from dataclasses import dataclass
from typing import Any
from urllib.parse import quote, urlencode

import jsonschema_rs  # type: ignore[import-not-found]

JSON = "application/json"


@dataclass
class Operation:
    method: str
    path: str
    definition: dict[str, Any]


@dataclass
class Response:
    status: int
    media_type: str
    body: bytes


def expand(document: Any, value: Any) -> Any:
    """Replaces references with their targets, and forbids the fields and words that a schema does not name.

    The document itself allows further ones, so that generated clients keep working with later versions.
    """
    if isinstance(value, list):
        return [expand(document, item) for item in value]
    if not isinstance(value, dict):
        return value
    if "$ref" in value:
        kind, name = value["$ref"].split("/")[-2:]
        return expand(document, document["components"][kind][name])

    result = {key: expand(document, member) for key, member in value.items()}
    if "x-extensible-enum" in result:
        # The type decides whether null is allowed.
        result["enum"] = [*result["x-extensible-enum"], None]
    if "properties" in result:
        result.setdefault("additionalProperties", False)
    return result


class Client:
    def __init__(self, address: str, document: Any) -> None:
        self.address = address
        self.token = ""
        self.mismatches: list[str] = []
        self.operations = {
            definition["operationId"]: Operation(method.upper(), path, definition)
            for path, methods in expand(document, document["paths"]).items()
            for method, definition in methods.items()
        }
        self.uncalled = set(self.operations)

    def __call__(
        self, name: str, /, *segments: str, body: Any = None, status: int = 200, endless: bool = False, **query: Any
    ) -> Any:
        """Calls an operation by its ID and returns the body. `segments` fill the placeholders of its path."""
        operation = self.operations[name]
        self.uncalled.discard(name)
        target = self.target(name, segments, query)

        if body is not None and not isinstance(body, bytes):
            self.validate(f"{name}, request", operation.definition["requestBody"]["content"][JSON], body)
            body = json.dumps(body).encode()
        if status == 200:
            self.check_permissions(name, target, body)

        response = self.send(operation.method, target, body, self.token, endless)
        if response.status != status:
            self.mismatches.append(f"{name}: expected {status}, got {response}")
        self.check_response(name, response)
        return json.loads(response.body) if response.media_type == JSON else response.body

    def target(self, name: str, segments: tuple[str, ...], query: dict[str, Any]) -> str:
        operation = self.operations[name]
        parameters = {it["name"]: it for it in operation.definition.get("parameters", []) if it["in"] == "query"}

        pairs = {}
        for keyword, value in query.items():
            key = keyword if keyword in parameters else keyword.replace("_", "-")
            pairs[key] = json.dumps(value) if isinstance(value, bool) else value
            is_presence_flag = parameters[key]["schema"].get("enum") == ["true"]
            self.validate(f"{name}, parameter {key}", parameters[key], pairs[key] if is_presence_flag else value)

        path = re.sub(r"\{\w+\}", "{}", operation.path).format(*map(quote, segments))
        return f"{path}?{urlencode(pairs, doseq=True)}"

    def check_permissions(self, name: str, target: str, body: bytes | None) -> None:
        """Sends the request without a token. If the agent names a missing permission, the document must name it too."""
        operation = self.operations[name]
        documented = operation.definition["x-permissions"]
        if documented.startswith("None") and operation.method != "GET":
            # The write would take effect twice.
            return

        response = self.send(operation.method, target, body, token="", endless=False)
        self.check_response(name, response)
        missing = re.search(r"lacks permission '(\w+:\w+)'", response.body.decode(errors="replace"))
        if missing and f"`{missing[1]}`" not in documented:
            self.mismatches.append(f"{name}: it needs {missing[1]}, but the document says: {documented}")
        if response.status == 200 and documented.startswith("`") and "only" not in documented:
            self.mismatches.append(f"{name}: it needs no token, but the document says: {documented}")

    def check_response(self, name: str, response: Response) -> None:
        label = f"{name}, status {response.status}"
        documented = self.operations[name].definition["responses"].get(str(response.status))
        if documented is None:
            self.mismatches.append(f"{label}: the status is not documented")
            return

        content = documented.get("content", {})
        if not content and not response.body:
            return
        if response.media_type not in content:
            self.mismatches.append(f"{label}: the media type {response.media_type!r} is not documented")
        elif response.media_type == JSON:
            self.validate(label, content[JSON], json.loads(response.body))

    def validate(self, label: str, described: Any, value: Any) -> None:
        validator = jsonschema_rs.Draft202012Validator(described["schema"], validate_formats=True)
        for error in validator.iter_errors(value):
            self.mismatches.append(f"{label}, at {error.instance_path}: {error.message}")

    def send(self, method: str, target: str, body: bytes | None, token: str, endless: bool) -> Response:
        connection = http.client.HTTPConnection(self.address, timeout=60)
        try:
            connection.request(method, target, body, {"X-Consul-Token": token})
            response = connection.getresponse()
            media_type = response.getheader("Content-Type", "").split(";")[0]
            return Response(response.status, media_type, b"" if endless else response.read())
        finally:
            connection.close()
