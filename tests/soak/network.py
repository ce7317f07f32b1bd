"""A network namespace for each host. All packets pass through a hub, in which the callers run and nftables drops."""

import subprocess

# Three nodes are members. The fourth host is for replacements.
NODES = ["n1", "n2", "n3", "n4"]
PROXIES = ["p1", "p2", "p3"]
HOSTS = NODES + PROXIES
CALLERS = "callers"
HUB = "10.99.0.254"


def run(*command, lines=()):
    subprocess.run(command, input="".join(f"{line}\n" for line in lines), text=True, capture_output=True, check=True)


def address(host):
    return HUB if host == CALLERS else f"10.99.0.{HOSTS.index(host) + 1}"


def create(hub):
    run("ip", "netns", "add", hub)
    run("ip", "-n", hub, "-b", "-", lines=["link set lo up", f"addr add {HUB}/32 dev lo"])
    for host in HOSTS:
        run("ip", "netns", "add", hub + host)
        outside = [
            f"link add {host} type veth peer name eth0 netns {hub}{host}",
            f"link set {host} up",
            f"route add {address(host)}/32 dev {host} src {HUB}",
        ]
        inside = [
            "link set lo up",
            "link set eth0 up",
            f"addr add {address(host)}/32 dev eth0",
            f"route add {HUB}/32 dev eth0",
            f"route add 10.99.0.0/24 via {HUB}",
        ]
        run("ip", "-n", hub, "-b", "-", lines=outside)
        run("ip", "-n", hub + host, "-b", "-", lines=inside)
    run("ip", "netns", "exec", hub, "sh", "-c", "echo 1 > /proc/sys/net/ipv4/ip_forward")
    hooks = [
        f"chain on_{hook} {{ type filter hook {hook} priority 0; jump cut; }}"
        for hook in ("input", "forward", "postrouting")
    ]
    nft(hub, ["table ip storm {", "chain cut {", "}", *hooks, "}"])


def delete(hub):
    for host in ["", *HOSTS]:
        subprocess.run(["ip", "netns", "del", hub + host], capture_output=True, check=False)


def nft(hub, lines):
    run("ip", "netns", "exec", hub, "nft", "-f", "-", lines=lines)


def drop(hub, flows, percent):
    """Drops packets. Each flow is a sender, a receiver, and an nftables match for the port, which may be empty."""
    # A packet passes two hooks, so each hook drops half of the share.
    share = "" if percent == 100 else f"numgen random mod 100 < {percent // 2}"
    rules = [
        f"add rule ip storm cut ip saddr {address(sender)} ip daddr {address(receiver)} {port} {share} drop"
        for sender, receiver, port in flows
    ]
    nft(hub, rules)


def heal(hub):
    nft(hub, ["flush chain ip storm cut"])
