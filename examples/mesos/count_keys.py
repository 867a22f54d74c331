"""Pings Redis at its virtual IP, and prints the number of its keys."""

import redis

HOST = "redis.marathon.l4lb.thisdcos.directory"


def main() -> None:
    """Connects by the name and the port that the label of the app has chosen."""
    client = redis.Redis(host=HOST, port=6379, socket_timeout=5)
    if client.ping():
        print(f"Redis connected. Total number of keys: {client.dbsize()}")


if __name__ == "__main__":
    main()
