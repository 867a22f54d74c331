"""Serves moto's emulation of AWS on a port of loopback, and prints its URL.

moto runs no containers and so no health checks. `PUT /health/TASK` with the body `UNHEALTHY` or `HEALTHY` sets what the
check of a task would report.
"""

import sys
from collections.abc import Iterable
from wsgiref.types import StartResponse, WSGIEnvironment

from moto.core.models import DEFAULT_ACCOUNT_ID
from moto.ecs.models import ecs_backends
from moto.moto_api import state_manager
from moto.moto_server.werkzeug_app import DomainDispatcherApplication, create_backend_app
from werkzeug.serving import make_server

MOTO = DomainDispatcherApplication(create_backend_app)


def set_health(task_id: str, status: str) -> bool:
    """Returns whether there is such a task."""
    clusters = ecs_backends[DEFAULT_ACCOUNT_ID]["us-east-1"].tasks.values()
    tasks = [task for cluster in clusters for task in cluster.values() if task.id == task_id]
    for task in tasks:
        task.containers[0].health_status = status
    return bool(tasks)


def application(environ: WSGIEnvironment, start_response: StartResponse) -> Iterable[bytes]:
    path: str = environ["PATH_INFO"]
    if not path.startswith("/health/"):
        body: Iterable[bytes] = MOTO(environ, start_response)
        return body
    status = environ["wsgi.input"].read(int(environ.get("CONTENT_LENGTH") or 0)).decode()
    exists = set_health(path.removeprefix("/health/"), status)
    start_response("204 No Content" if exists else "404 Not Found", [])
    return []


def main() -> None:
    # Otherwise each `DescribeTasks` would move a task one step closer to its end.
    state_manager.set_transition("ecs::task", {"progression": "manual", "times": sys.maxsize})
    server = make_server("127.0.0.1", int(sys.argv[1]), application, threaded=True)
    print(f"moto listens on http://127.0.0.1:{server.server_port}", flush=True)
    server.serve_forever()


if __name__ == "__main__":
    main()
