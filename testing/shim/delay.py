"""Delays all packets that this host sends to some addresses, without netem.

Usage: delay.py SECONDS ADDRESS...

The packets are routed into a TUN device, and written back later, from where the kernel forwards them.
"""

import collections
import fcntl
import os
import select
import struct
import subprocess
import sys
import time

TUNSETIFF = 0x400454CA
TUN_WITHOUT_HEADER = 0x1001


def open_device(addresses: list[str]) -> int:
    device = os.open("/dev/net/tun", os.O_RDWR)
    fcntl.ioctl(device, TUNSETIFF, struct.pack("16sH22x", b"delay", TUN_WITHOUT_HEADER))
    settings = {"ip_forward": 1, "conf/delay/accept_local": 1}
    settings |= {f"conf/{name}/rp_filter": 0 for name in os.listdir("/proc/sys/net/ipv4/conf")}
    for name, value in settings.items():
        with open(f"/proc/sys/net/ipv4/{name}", "w") as file:
            file.write(str(value))
    commands = ["link set delay up", "route add default dev delay table 9"]
    commands += [f"rule add iif lo to {address} lookup 9" for address in addresses]
    subprocess.run(["ip", "-batch", "-"], input="\n".join(commands), text=True, check=True)
    return device


def main() -> None:
    delay, device = float(sys.argv[1]), open_device(sys.argv[2:])
    print("delaying", flush=True)
    waiting: collections.deque[tuple[float, bytes]] = collections.deque()
    while True:
        wait = max(0, waiting[0][0] - time.monotonic()) if waiting else None
        if select.select([device], [], [], wait)[0]:
            waiting.append((time.monotonic() + delay, os.read(device, 65536)))
        while waiting and waiting[0][0] <= time.monotonic():
            os.write(device, waiting.popleft()[1])


if __name__ == "__main__":
    main()
