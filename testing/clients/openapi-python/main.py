"""Uses the package `rutter_client`, which openapi-python-client has generated.

    main.py URL TAG/OPERATION...

At the end it calls the named reads, with `web` for a path parameter, and prints those that it has decoded.
"""
import importlib
import inspect
import io
import re
import sys
from collections.abc import Callable

from rutter_client import Client, models
from rutter_client.api.health import find_instances
from rutter_client.api.kv import delete_key, read_key, run_transaction, write_key
from rutter_client.api.registration import register_service
from rutter_client.api.sessions import create_session, read_session
from rutter_client.types import File


def register_and_find(client: Client) -> None:
    service = models.ServiceDefinition(name="web", port=8080, check=models.ServiceCheck(ttl="1h"))
    assert register_service.sync_detailed(client=client, body=service).status_code == 200

    # The agent syncs to the catalog in the background, so a blocking query waits for the instance.
    response = find_instances.sync_detailed("web", client=client, passing=False)
    index = int(response.headers["X-Consul-Index"])
    found = response.parsed or find_instances.sync("web", client=client, passing=False, index=index, wait="1m")

    assert found[0].service.port == 8080
    assert find_instances.sync("web", client=client, passing=True) == []


def hold_lock(client: Client) -> None:
    holder = create_session.sync(client=client).id
    rival = create_session.sync(client=client).id
    assert read_session.sync(holder, client=client)[0].lock_delay == 15_000_000_000

    assert write_key.sync("jobs/lock", client=client, acquire=holder, body=File(io.BytesIO(b"mine"))) is True
    assert write_key.sync("jobs/lock", client=client, acquire=rival) is False
    (entry,) = read_key.sync("jobs/lock", client=client)
    assert (entry.session, entry.value) == (str(holder), "bWluZQ==")

    assert write_key.sync("jobs/lock", client=client, release=holder) is True
    assert write_key.sync("jobs/lock", client=client, acquire=rival) is True


def delete_keys(client: Client) -> None:
    write_key.sync("app", client=client)
    write_key.sync("app/size", client=client)

    assert is_refused(lambda: delete_key.sync("app", client=client, recurse=False))
    assert is_refused(lambda: read_key.sync("app", client=client, recurse=False))
    delete_key.sync("app", client=client)
    assert read_key.sync("", client=client, keys=models.Present.ENABLED) == ["app/size", "jobs/lock"]

    tree = models.TransactionOperation.from_dict({"KV": {"Verb": "delete-tree", "Key": "app/"}})
    run_transaction.sync(client=client, body=[tree])
    assert read_key.sync("", client=client, keys=models.Present.ENABLED) == ["jobs/lock"]


def is_refused(call: Callable[[], object]) -> bool:
    """Whether the client rejects the arguments instead of sending a request."""
    try:
        call()
    except (TypeError, AttributeError):
        return True
    return False


def read(client: Client, operation: str) -> None:
    """Calls an operation by its name. The agent may refuse it, but the client must decode the response."""
    module = re.sub("([A-Z])", r"_\1", operation).lower().replace("/", ".")
    call = importlib.import_module(f"rutter_client.api.{module}").sync_detailed
    segments = ["web" for _ in inspect.getfullargspec(call).args]

    if call(*segments, client=client).status_code == 200:
        print(operation)


def main() -> None:
    url, *operations = sys.argv[1:]
    client = Client(url)

    register_and_find(client)
    hold_lock(client)
    delete_keys(client)
    for operation in operations:
        read(client, operation)


if __name__ == "__main__":
    main()
