"""A stand-in for Marathon (port 8080) and its Mesos master (port 5050), with only as much as the examples need.

Usage: marathon_stand_in.py MASTER_ADDRESS HOST=ADDRESS...

It runs each task as a process on one of the hosts, through the command `on` of own-machine.sh. An app has one TCP port,
and either a `cmd` or the image nginx or redis, for which the installed program is started. A task counts as running and
healthy once its port accepts connections. Anyone who reaches the API can run commands, so use it only through `play`.

Like Marathon 1.9 with its default flags, it never reports TASK_KILLING, announces the kills of a deployment by a second
event "Running", and lists a replacement with the health results of its predecessor.
"""

import itertools
import json
import os
import queue
import random
import signal
import socket
import subprocess
import sys
import tempfile
import threading
import time
import uuid
from dataclasses import dataclass, field
from datetime import UTC, datetime
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any

Json = dict[str, Any]

# Only the number of an app's instances can change here, so one version is enough.
VERSION = "2020-01-01T00:00:00.000Z"
FRAMEWORK = {"value": "stand-in-0000"}
HEARTBEAT_SECONDS = 10

# A task that is being killed serves requests for this long, as a program behind a load balancer should.
GRACE_SECONDS = 3

IMAGES = {
    "nginx": 'exec nginx -e stderr -p "$PWD" -c nginx.conf',
    "redis": "exec redis-server --bind $HOST --port $PORT --protected-mode no --save ''",
}
NGINX_CONF = """
user root; daemon off; master_process off; pid pid; error_log stderr; events {{}}
http {{
  access_log off;
  client_body_temp_path .; proxy_temp_path .; fastcgi_temp_path .; uwsgi_temp_path .; scgi_temp_path .;
  server {{ listen {address}:{port}; return 200 "Welcome to nginx! This is {task} on {address}.\\n"; }}
}}
"""


def timestamp() -> str:
    now = datetime.now(UTC)
    return now.isoformat(timespec="milliseconds").replace("+00:00", "Z")


@dataclass
class Agent:
    id: str
    host: str
    address: str


@dataclass
class App:
    name: str
    definition: Json
    command: str
    service_port: int
    port: Json
    tasks: list["Task"] = field(default_factory=list)
    # The tasks that have ended although they were needed. Their instances get the next tasks.
    fallen: list["Task"] = field(default_factory=list)
    launches: int = 0

    def for_marathon(self) -> Json:
        return self.definition | {"tasks": [task.for_marathon() for task in self.tasks]}

    def as_text(self) -> str:
        """The line in /v2/tasks, which haproxy-marathon-bridge reads."""
        running = [f"{task.agent.address}:{task.port}" for task in self.tasks if task.state == "TASK_RUNNING"]
        return "\t".join([self.name, str(self.service_port), *running, "\n"])


class Task:
    def __init__(self, app: App, agent: Agent, port: int, predecessor: "Task | None") -> None:
        self.instance: str = predecessor.instance if predecessor else f"{app.name}.instance-{uuid.uuid4()}"
        self.incarnation: int = predecessor.incarnation + 1 if predecessor else 1
        self.health: list[Json] = predecessor.health if predecessor else []
        self.id = f"{self.instance}._app.{self.incarnation}"
        self.app = app
        self.agent = agent
        self.port = port
        self.state = "TASK_STAGING"
        self.changed_at = time.time()
        self.staged_at = timestamp()
        self.started_at: str | None = None
        self.killed_at: float | None = None
        self.is_outdated = False
        self.is_decommissioned = False

        sandbox = Path(tempfile.mkdtemp())
        (sandbox / "nginx.conf").write_text(NGINX_CONF.format(address=agent.address, port=port, task=self.id))
        self.process = subprocess.Popen(
            ["on", agent.host, "sh", "-c", app.command],
            # Nothing fetches the files that a `cmd` names, so it runs in the example's directory.
            cwd=None if "cmd" in app.definition else sandbox,
            env=os.environ | {"HOST": agent.address, "PORT": str(port), "PORT0": str(port)},
            start_new_session=True,
        )

    def is_listening(self) -> bool:
        with socket.socket() as probe:
            probe.settimeout(1)
            return probe.connect_ex((self.agent.address, self.port)) == 0

    def for_marathon(self) -> Json:
        return {
            "id": self.id,
            "appId": self.app.definition["id"],
            "version": VERSION,
            "state": self.state,
            "slaveId": self.agent.id,
            "host": self.agent.address,
            "ports": [self.port],
            "servicePorts": [self.app.service_port],
            "stagedAt": self.staged_at,
            "startedAt": self.started_at,
            "healthCheckResults": self.health,
        }

    def mesos_status(self) -> Json:
        return {"task_id": {"value": self.id}, "state": self.state, "timestamp": self.changed_at}

    def for_mesos(self) -> Json:
        labels = [{"key": key, "value": value} for key, value in self.app.port.get("labels", {}).items()]
        port = {"number": self.port, "protocol": "tcp", "name": self.app.port.get("name"), "labels": {"labels": labels}}
        return {
            "task_id": {"value": self.id},
            "name": self.app.name,
            "framework_id": FRAMEWORK,
            "agent_id": {"value": self.agent.id},
            "state": self.state,
            "statuses": [self.mesos_status()],
            "discovery": {"name": self.app.name, "ports": {"ports": [port]}},
        }


def mesos_record(event: Json) -> str:
    text = json.dumps(event)
    return f"{len(text)}\n{text}"


class Cluster:
    """The apps and their scheduler. Callers hold the lock."""

    def __init__(self, master: str, agents: list[Agent]) -> None:
        self.lock = threading.Lock()
        self.master = master
        self.agents = agents
        self.apps: dict[str, App] = {}
        self.host_ports = itertools.cycle(random.sample(range(31000, 32000), 1000))
        self.marathon_streams: list[queue.Queue[str]] = []
        self.mesos_streams: list[queue.Queue[str]] = []

    def create(self, definition: Json) -> App:
        name = definition["id"].strip("/")
        if name in self.apps or "/" in name:
            raise ValueError("the id must be new, and not in a group")
        container = definition.get("container", {})
        docker = container.get("docker", {})
        command = definition.get("cmd") or IMAGES[docker["image"].partition(":")[0]]

        mappings = container.get("portMappings") or docker.get("portMappings")
        port = (mappings or definition.setdefault("portDefinitions", [{}]))[0]
        key = "servicePort" if mappings else "port"
        port.setdefault(key, 0)

        definition.update(id=f"/{name}", version=VERSION, instances=int(definition.get("instances", 1)))
        for check in definition.get("healthChecks", []):
            check.setdefault("protocol", "HTTP")
        self.marathon_event("api_post_event", {"appDefinition": definition})

        if not port[key]:
            port[key] = max((app.service_port + 1 for app in self.apps.values()), default=10000)
        self.apps[name] = App(name, definition, command, port[key], port)
        return self.apps[name]

    def observe(self, task: Task) -> None:
        age = time.time() - task.changed_at
        if task.process.poll() is not None:
            # The pause keeps a broken command from being started in a tight loop.
            if age > 1:
                task.app.tasks.remove(task)
                if not task.is_decommissioned:
                    task.app.fallen.append(task)
                self.set_state(task, "TASK_KILLED" if task.killed_at else "TASK_FAILED")
        elif task.state == "TASK_STAGING" and task.is_listening():
            task.started_at = timestamp()
            self.set_state(task, "TASK_RUNNING")
            self.pass_checks(task)
        elif task.killed_at and time.time() - task.killed_at > GRACE_SECONDS:
            os.killpg(task.process.pid, signal.SIGKILL)

    def schedule(self, app: App) -> None:
        """Starts a missing task. Old and surplus tasks are killed only when all others run."""
        for task in app.tasks.copy():
            self.observe(task)

        alive = [task for task in app.tasks if not task.is_decommissioned]
        kept = [task for task in alive if not task.is_outdated][: app.definition["instances"]]
        if len(kept) < app.definition["instances"]:
            predecessor = app.fallen.pop() if app.fallen else None
            task = Task(app, self.agents[app.launches % len(self.agents)], next(self.host_ports), predecessor)
            app.launches += 1
            app.tasks.append(task)
            self.mesos_event("task_added", {"task": task.for_mesos()})
            self.set_state(task, "TASK_STAGING")
        elif all(task.state == "TASK_RUNNING" for task in kept):
            for task in alive:
                if task not in kept:
                    task.is_decommissioned = True
                    task.killed_at = time.time()
                    self.instance_changed(task)

    def set_state(self, task: Task, state: str) -> None:
        task.state = state
        task.changed_at = time.time()

        event = task.for_marathon() | {"taskId": task.id}
        self.marathon_event("status_update_event", event | {"taskStatus": state})
        self.instance_changed(task)
        self.mesos_event("task_updated", {"framework_id": FRAMEWORK, "state": state, "status": task.mesos_status()})

    def instance_changed(self, task: Task) -> None:
        condition = task.state.removeprefix("TASK_").capitalize()
        event = {"runSpecId": task.app.definition["id"], "instanceId": task.instance, "condition": condition}
        self.marathon_event("instance_changed_event", event)

    def pass_checks(self, task: Task) -> None:
        """A success that follows an inherited success causes no event."""
        inherited = task.health
        task.health = [{"alive": True, "lastSuccess": timestamp()} for _ in task.app.definition.get("healthChecks", [])]
        if task.health and not inherited:
            event = {"appId": task.app.definition["id"], "instanceId": task.instance, "alive": True}
            self.marathon_event("health_status_changed_event", event)

    def marathon_event(self, kind: str, event: Json) -> None:
        for stream in self.marathon_streams:
            stream.put(f"event: {kind}\ndata: {json.dumps(event | {'eventType': kind})}\n\n")

    def mesos_event(self, kind: str, event: Json) -> None:
        for stream in self.mesos_streams:
            stream.put(mesos_record({"type": kind.upper(), kind: event}))

    def tasks(self) -> list[Task]:
        return [task for app in self.apps.values() for task in app.tasks]

    def mesos_state(self) -> Json:
        """The response to /master/state, where ids are plain strings."""
        tasks = [
            task.for_mesos() | {"id": task.id, "slave_id": task.agent.id, "framework_id": FRAMEWORK["value"]}
            for task in self.tasks()
        ]
        for task in tasks:
            del task["task_id"], task["agent_id"]
        return {
            "pid": f"master@{self.master}:5050",
            "leader": f"master@{self.master}:5050",
            "slaves": [
                {"id": agent.id, "hostname": agent.address, "pid": f"slave(1)@{agent.address}:5051"}
                for agent in self.agents
            ],
            "frameworks": [{"id": FRAMEWORK["value"], "name": "marathon", "hostname": self.master, "tasks": tasks}],
        }

    def mesos_subscribed(self) -> Json:
        """The same state as the first event of the operator API."""
        agents = [
            {"agent_info": {"id": {"value": agent["id"]}, "hostname": agent["hostname"]}, "pid": agent["pid"]}
            for agent in self.mesos_state()["slaves"]
        ]
        framework = {"id": FRAMEWORK, "name": "marathon", "hostname": self.master}
        state = {
            "get_agents": {"agents": agents},
            "get_frameworks": {"frameworks": [{"framework_info": framework}]},
            "get_tasks": {"tasks": [task.for_mesos() for task in self.tasks()]},
        }
        return {"type": "SUBSCRIBED", "subscribed": {"get_state": state}}

    def respond(self, method: str, path: str, body: Json) -> Json | str:
        """Raises a KeyError for whatever does not exist here."""
        match [method, *path.strip("/").split("/")]:
            case ["GET", "master", "state"]:
                return self.mesos_state()
            case ["GET", "v2", "info"]:
                config = {"framework_name": "marathon", "features": []}
                return {"frameworkId": FRAMEWORK["value"], "marathon_config": config}
            case ["GET", "v2", "tasks"]:
                return "".join(app.as_text() for app in self.apps.values())
            case ["GET", "v2", "apps"]:
                return {"apps": [app.for_marathon() for app in self.apps.values()]}
            case ["GET", "v2", "apps", name]:
                return {"app": self.apps[name].for_marathon()}
            case ["POST", "v2", "apps"]:
                return self.create(body).definition
            case ["PUT", "v2", "apps", name]:
                self.apps[name].definition["instances"] = int(body["instances"])
            case ["POST", "v2", "apps", name, "restart"]:
                for task in self.apps[name].tasks:
                    task.is_outdated = True
            case ["DELETE", "v2", "apps", name, "tasks", task_id]:
                tasks = {task.id: task for task in self.apps[name].tasks}
                tasks[task_id].killed_at = time.time()
            case _:
                raise KeyError(f"{method} {path}")
        return {"deploymentId": str(uuid.uuid4())}


class Handler(BaseHTTPRequestHandler):
    cluster: Cluster

    def handle_request(self) -> None:
        path = self.path.partition("?")[0]
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        events: queue.Queue[str] = queue.Queue()

        if path == "/v2/events":
            with self.cluster.lock:
                self.cluster.marathon_streams.append(events)
            self.stream("text/event-stream", events, heartbeat="\n")
        elif path == "/api/v1":
            with self.cluster.lock:
                events.put(mesos_record(self.cluster.mesos_subscribed()))
                self.cluster.mesos_streams.append(events)
            self.stream("application/json", events, heartbeat=mesos_record({"type": "HEARTBEAT"}))
        else:
            try:
                with self.cluster.lock:
                    self.send(200, self.cluster.respond(self.command, path, json.loads(body or "{}")))
            except KeyError as error:
                self.send(404, {"message": f"the stand-in for Marathon finds no {error}"})
            except ValueError as error:
                self.send(422, {"message": f"the stand-in for Marathon refuses this: {error}"})

    do_GET = do_POST = do_PUT = do_DELETE = handle_request

    def send(self, status: int, content: Json | str) -> None:
        body = (content if isinstance(content, str) else json.dumps(content) + "\n").encode()
        self.send_response(status)
        self.send_header("Content-Type", "text/plain" if isinstance(content, str) else "application/json")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def stream(self, content_type: str, events: queue.Queue[str], heartbeat: str) -> None:
        self.send_response(200)
        self.send_header("Content-Type", content_type)
        self.end_headers()
        while True:
            try:
                event = events.get(timeout=HEARTBEAT_SECONDS)
            except queue.Empty:
                event = heartbeat
            self.wfile.write(event.encode())


def main() -> None:
    if len(sys.argv) < 3:
        sys.exit(__doc__)
    agents = [Agent(f"stand-in-S{index}", *host.split("=")) for index, host in enumerate(sys.argv[2:])]
    cluster = Cluster(sys.argv[1], agents)

    Handler.cluster = cluster
    for port in (5050, 8080):
        server = ThreadingHTTPServer(("", port), Handler)
        threading.Thread(target=server.serve_forever, daemon=True).start()

    while True:
        with cluster.lock:
            for app in cluster.apps.values():
                cluster.schedule(app)
        time.sleep(0.05)


if __name__ == "__main__":
    main()
