"""Sends one request for each constraint of Cloud Map's service model, which violates only that one.

The server must reject each with InvalidInput and name the constraint. Prints the number of requests.
"""

from collections.abc import Iterator
from typing import Any

import boto3
import botocore.exceptions
from botocore.config import Config
from shapes import Shape, service_model

MODEL = service_model()
SHAPES: dict[str, Shape] = MODEL["shapes"]


def valid(shape: Shape) -> Any:
    """A value with all members, which violates nothing."""
    match shape["type"]:
        case "structure":
            return {name: valid(SHAPES[member["shape"]]) for name, member in shape["members"].items()}
        case "list":
            return [valid(SHAPES[shape["member"]["shape"]])]
        case "map":
            return {"key": "value"}
        case "string":
            return shape["enum"][0] if "enum" in shape else "a.example".ljust(shape.get("min", 0), "x")
        case _:
            return shape.get("min", 1)


def of_size(shape: Shape, size: int) -> Any:
    match shape["type"]:
        case "list":
            return valid(shape) * size
        case "map":
            return {f"key{number}": "value" for number in range(size)}
        case "string":
            return "x" * size
        case _:
            return size


def violations(shape: Shape) -> Iterator[tuple[Any, str]]:
    """Values that violate one constraint, each with words of the message."""
    if "max" in shape:
        yield of_size(shape, shape["max"] + 1), f"less than or equal to {shape['max']}"
    if shape.get("min", 0) > 0 or "min" in shape and shape["type"] in ("integer", "long"):
        yield of_size(shape, shape["min"] - 1), f"greater than or equal to {shape['min']}"
    if "pattern" in shape:
        yield " no\u00e4", f"regular expression pattern: {shape['pattern']}"
    if "enum" in shape:
        yield "NONE", "enum value set"
    for name in shape.get("required", []):
        yield {key: value for key, value in valid(shape).items() if key != name}, "must not be null"
    for name, member in shape.get("members", {}).items():
        yield from ((valid(shape) | {name: value}, words) for value, words in violations(SHAPES[member["shape"]]))
    if shape["type"] == "list":
        yield from (([value], words) for value, words in violations(SHAPES[shape["member"]["shape"]]))
    if shape["type"] == "map":
        yield from (({key: "value"}, words) for key, words in violations(SHAPES[shape["key"]["shape"]]))
        yield from (({"key": value}, words) for value, words in violations(SHAPES[shape["value"]["shape"]]))


def main() -> None:
    api = boto3.client("servicediscovery", config=Config(parameter_validation=False))
    count = 0
    for name, operation in MODEL["operations"].items():
        for parameters, words in violations(SHAPES[operation["input"]["shape"]]):
            try:
                getattr(api, botocore.xform_name(name))(**parameters)
                raise AssertionError(f"{name} accepted {parameters}")
            except botocore.exceptions.ClientError as error:
                code, message = (error.response["Error"][key] for key in ("Code", "Message"))
                is_as_expected = code == "InvalidInput" and "validation error" in message and words in message
                assert is_as_expected, f"{name} {parameters}: {code}: {message}, instead of {words}"
            count += 1
    print(count)


main()
