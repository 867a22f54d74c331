"""A stand-in for Amazon ECS on 10.0.0.1:5055, with one cluster and only the calls that the example needs.

It runs no containers. Each task is a small web server in this process, at port 80 of its own address in 10.0.0.0/24.
`PUT /health/ADDRESS` with the body `UNHEALTHY` or `HEALTHY` sets what the health check of a task reports.
`PUT /status` to a task sets the HTTP status of its responses, without ECS noticing.
"""

import itertools
import json
import threading
import uuid
from http.server import BaseHTTPRequestHandler
from socketserver import ThreadingTCPServer
from typing import Any

Json = dict[str, Any]

ARN = "arn:aws:ecs:us-east-1:123456789012"
CLUSTER = f"{ARN}:cluster/tutorial"


class Handler(BaseHTTPRequestHandler):
    def read_body(self) -> str:
        return self.rfile.read(int(self.headers.get("Content-Length", 0))).decode()

    def send(self, status: int, text: str) -> None:
        body = text.encode()
        self.send_response(status)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)


# The HTTP status of each task that has been given one, by its address.
statuses: dict[str, int] = {}


class TaskHandler(Handler):
    def do_GET(self) -> None:
        address = self.connection.getsockname()[0]
        self.send(statuses.get(address, 200), f"Hello from the task at {address}\n")

    def do_PUT(self) -> None:
        statuses[self.connection.getsockname()[0]] = int(self.read_body())
        self.send(200, "")


def name_of(arn: str) -> str:
    """The name in an ARN, without a revision. A plain name is returned as it is."""
    return arn.rpartition("/")[2].partition(":")[0]


class Cluster:
    """Definitions and services by their names, and tasks by their addresses. Callers hold the lock."""

    def __init__(self) -> None:
        self.lock = threading.Lock()
        self.definitions: dict[str, Json] = {}
        self.services: dict[str, Json] = {}
        self.tasks: dict[str, Json] = {}
        self.addresses = (f"10.0.0.{number}" for number in itertools.count(11))

    def start_task(self, service: Json) -> None:
        address = next(self.addresses)
        server = ThreadingTCPServer((address, 80), TaskHandler)
        threading.Thread(target=server.serve_forever, daemon=True).start()

        containers = self.definitions[name_of(service["taskDefinition"])]["containerDefinitions"]
        details = [{"name": "privateIPv4Address", "value": address}]
        self.tasks[address] = {
            "taskArn": f"{ARN}:task/tutorial/{uuid.uuid4().hex}",
            "clusterArn": CLUSTER,
            "taskDefinitionArn": service["taskDefinition"],
            "group": f"service:{service['serviceName']}",
            "launchType": "FARGATE",
            "lastStatus": "RUNNING",
            "desiredStatus": "RUNNING",
            "healthStatus": "HEALTHY",
            "version": 1,
            "attachments": [{"type": "ElasticNetworkInterface", "status": "ATTACHED", "details": details}],
            "containers": [{"name": container["name"]} for container in containers],
        }

    def scale(self, service: Json, count: int) -> Json:
        service["desiredCount"] = count
        group = f"service:{service['serviceName']}"
        running = [task for task in self.tasks.values() if task["group"] == group and task["lastStatus"] == "RUNNING"]
        for task in running[count:]:
            task.update(lastStatus="STOPPED", desiredStatus="STOPPED", version=2)
        for _ in range(len(running), count):
            self.start_task(service)
        return {"service": service}

    def call(self, operation: str, request: Json) -> Json:
        """Raises a KeyError for whatever does not exist here."""
        match operation:
            case "RegisterTaskDefinition":
                request["taskDefinitionArn"] = f"{ARN}:task-definition/{request['family']}:1"
                self.definitions[request["family"]] = request
                return {"taskDefinition": request}
            case "DescribeTaskDefinition":
                return {"taskDefinition": self.definitions[name_of(request["taskDefinition"])]}
            case "CreateService":
                request["taskDefinition"] = self.definitions[name_of(request["taskDefinition"])]["taskDefinitionArn"]
                request.update(serviceArn=f"{ARN}:service/tutorial/{request['serviceName']}", status="ACTIVE")
                self.services[request["serviceName"]] = request
                return self.scale(request, request.get("desiredCount", 1))
            case "UpdateService":
                return self.scale(self.services[name_of(request["service"])], request["desiredCount"])
            case "ListClusters":
                return {"clusterArns": [CLUSTER]}
            case "ListServices":
                return {"serviceArns": [service["serviceArn"] for service in self.services.values()]}
            case "DescribeServices":
                return {"services": [self.services[name_of(arn)] for arn in request["services"]]}
            case "ListTasks":
                status = request.get("desiredStatus", "RUNNING")
                return {"taskArns": [task["taskArn"] for task in self.tasks.values() if task["lastStatus"] == status]}
            case "DescribeTasks":
                ids = {name_of(arn) for arn in request["tasks"]}
                return {"tasks": [task for task in self.tasks.values() if name_of(task["taskArn"]) in ids]}
            case _:
                raise KeyError(operation)


class ApiHandler(Handler):
    cluster = Cluster()

    def do_POST(self) -> None:
        operation = self.headers.get("X-Amz-Target", "").rpartition(".")[2]
        request = json.loads(self.read_body())
        try:
            with self.cluster.lock:
                self.send(200, json.dumps(self.cluster.call(operation, request)))
        except KeyError as error:
            message = f"the stand-in for ECS finds no {error}"
            self.send(400, json.dumps({"__type": "ClientException", "message": message}))

    def do_PUT(self) -> None:
        status = self.read_body()
        with self.cluster.lock:
            if task := self.cluster.tasks.get(self.path.removeprefix("/health/")):
                task["healthStatus"] = status
                self.send(200, "")
            else:
                self.send(404, "no task has this address\n")


if __name__ == "__main__":
    ThreadingTCPServer(("10.0.0.1", 5055), ApiHandler).serve_forever()
