"""Replaces the gossip key of a cluster and changes the configuration of its autopilot, with py-consul.

    operate.py HOST:PORT OLD NEW
"""
import sys

import consul


def main() -> None:
    (host, port), old, new = sys.argv[1].split(":"), sys.argv[2], sys.argv[3]
    operator = consul.Consul(host=host, port=int(port)).operator
    assert operator.keyring_install(new)
    assert operator.keyring_use(new, relay_factor=1)
    assert operator.keyring_remove(old)
    for pool in operator.keyring_list():
        assert pool["Keys"] == pool["PrimaryKeys"] == {new: pool["NumNodes"]}, pool
    index = operator.autopilot_configuration()["ModifyIndex"]
    assert operator.update_autopilot_configuration(max_trailing_logs=500, cas=index)
    assert not operator.update_autopilot_configuration(max_trailing_logs=9, cas=index)
    assert operator.autopilot_configuration()["MaxTrailingLogs"] == 500
    assert len(operator.autopilot_health()["Servers"]) == 3
    print("walked through")


if __name__ == "__main__":
    main()
