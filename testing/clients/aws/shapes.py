"""Prints the constraints of Cloud Map's requests, from the service model of the installed botocore.

The output is integrations/aws/src/cloud_map/shapes.json, by which the server validates requests.
"""

import json
import re
from typing import Any

import botocore.session

Shape = dict[str, Any]


def without_lookahead(pattern: str) -> Shape:
    """Expressions that a text must match and must not match. The server's engine has no lookahead."""
    lookahead = r"\(\?([=!])([^()]*)\)"
    found = re.findall(lookahead, pattern)
    matches = [re.sub(lookahead, "", pattern)] + [inner for kind, inner in found if kind == "="]
    excludes = ["^" + inner for kind, inner in found if kind == "!"]
    return {"text": pattern, "matches": matches, "excludes": excludes}


def collect(name: str, model: dict[str, Shape], shapes: dict[str, Shape]) -> None:
    """Adds a shape and all that it contains."""
    given = model[name]
    shape: Shape = {key: given[key] for key in ("type", "min", "max", "enum", "required") if key in given}
    shapes[name] = shape
    if "pattern" in given:
        shape["pattern"] = without_lookahead(given["pattern"])
    inner: Shape = {key: given[key]["shape"] for key in ("member", "key", "value") if key in given}
    members = [[key, member["shape"]] for key, member in given.get("members", {}).items()]
    shape.update(inner, **({"members": members} if members else {}))
    for other in [*inner.values(), *(of for _, of in members)]:
        collect(other, model, shapes)


def service_model() -> Shape:
    """The model of Cloud Map."""
    loader = botocore.session.get_session().get_component("data_loader")
    model: Shape = loader.load_service_model("servicediscovery", "service-2")
    return model


def main() -> None:
    model = service_model()
    shapes: dict[str, Shape] = {}
    for name, operation in model["operations"].items():
        assert operation["input"]["shape"] == f"{name}Request", name
        collect(f"{name}Request", model["shapes"], shapes)
    lines = [f"{json.dumps(name)}: {json.dumps(shapes[name])}" for name in sorted(shapes)]
    print("{\n" + ",\n".join(lines) + "\n}")


if __name__ == "__main__":
    main()
