"""Fires an event at one agent and waits for it at another, with py-consul.

    neighbours.py HOST:PORT HOST:PORT
"""
import sys

import consul


def connect(address: str) -> consul.Consul:
    host, port = address.split(":")
    return consul.Consul(host=host, port=int(port))


def main() -> None:
    one, other = connect(sys.argv[1]), connect(sys.argv[2])
    index, _ = other.event.list("python")
    fired = one.event.fire("python", "v1")
    _, rows = other.event.list("python", index=index, wait="60s")
    assert [(row["ID"], row["Payload"]) for row in rows] == [(fired["ID"], b"v1")], rows
    assert len(other.agent.self()["Coord"]["Vec"]) == 8
    print("walked through")


if __name__ == "__main__":
    main()
