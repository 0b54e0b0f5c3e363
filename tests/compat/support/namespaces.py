"""Network namespaces andiron1, andiron2, ... on a bridge of their own, andiron0, with addresses that are reserved for tests."""
import contextlib
import ctypes
import fcntl
import pathlib
import subprocess
import tempfile

import pytest

HOST = "198.18.77.{id}"
BRIDGE = HOST.format(id=254)
CLONE_NEWNET = 0x40000000


def run(command):
    subprocess.run(command.split(), check=True)


def run_or_skip(command):
    try:
        run(command)
    except (OSError, subprocess.CalledProcessError):
        pytest.skip(f"this machine does not allow: {command}")


@contextlib.contextmanager
def bridged(count):
    """Only one test at a time has the namespaces."""
    with open(pathlib.Path(tempfile.gettempdir(), "andiron-tests-bridge.lock"), "w") as lock, contextlib.ExitStack() as undo:
        fcntl.flock(lock, fcntl.LOCK_EX)
        # Without a hardware address of its own, a bridge changes it when a port leaves.
        run_or_skip("ip link add andiron0 address 02:00:00:00:77:fe type bridge")
        undo.callback(run, "ip link del andiron0")
        run(f"ip addr add {BRIDGE}/24 dev andiron0")
        run("ip link set andiron0 up")
        for node in range(1, count + 1):
            name = f"andiron{node}"
            run_or_skip(f"ip netns add {name}")
            undo.callback(run, f"ip netns del {name}")
            run(f"ip link add {name} type veth peer name eth0 netns {name}")
            undo.callback(run, f"ip link del {name}")
            for command in (f"link set {name} master andiron0 up", f"-n {name} addr add {HOST.format(id=node)}/24 dev eth0",
                            f"-n {name} link set eth0 up", f"-n {name} link set lo up"):
                run(f"ip {command}")
        yield


def fix_neighbors(count):
    """Linux learns at most 1,024 hardware addresses for all namespaces together, which over thirty nodes exceed. Fixed ones do not count."""
    nodes = range(1, count + 1)
    addresses = {node: subprocess.check_output([*enter(node), "cat", "/sys/class/net/eth0/address"], text=True).strip() for node in nodes}
    entries = "".join(f"neighbor replace {HOST.format(id=node)} lladdr {address} dev eth0 nud permanent\n" for node, address in addresses.items())
    for node in nodes:
        subprocess.run(["ip", "-n", f"andiron{node}", "-batch", "-"], input=entries, text=True, check=True)


@contextlib.contextmanager
def only_loopback():
    """Meanwhile the calling thread, and all that it starts, is in a new namespace, where even 0.0.0.0 is out of others' reach."""
    run_or_skip("unshare --net ip link set lo up")
    libc = ctypes.CDLL(None, use_errno=True)
    with open("/proc/thread-self/ns/net") as original:
        if libc.unshare(CLONE_NEWNET):
            raise OSError(ctypes.get_errno(), "cannot create a network namespace")
        try:
            run("ip link set lo up")
            yield
        finally:
            libc.setns(original.fileno(), CLONE_NEWNET)


def enter(node):
    """The prefix of a command that runs in a node's namespace."""
    return ["ip", "netns", "exec", f"andiron{node}"]


@contextlib.contextmanager
def blackholes(node, nodes):
    """Meanwhile `node` reaches no other of `nodes`."""
    routes = [f"ip -n andiron{node} route {{}} blackhole {HOST.format(id=other)}" for other in nodes if other != node]
    for route in routes:
        run(route.format("add"))
    yield
    for route in routes:
        run(route.format("del"))


@contextlib.contextmanager
def separable_users():
    """As `only_loopback`, and yields `cut(user, own_ports, others)`, where `others` has the ports of each other user.

    During a cut no packet passes between the processes of `user` and theirs. All other processes reach both.
    """
    @contextlib.contextmanager
    def cut(user, own_ports, others):
        barred = [(user, port) for ports in others.values() for port in ports] + [(other, port) for other in others for port in own_ports]
        with contextlib.ExitStack() as undo:
            for uid, port in barred:
                rule = f"pref 1 uidrange {uid}-{uid} ipproto tcp dport {port} blackhole"
                run(f"ip rule add {rule}")
                undo.callback(run, f"ip rule del {rule}")
            yield

    with only_loopback():
        run_or_skip(" ".join([*as_user(1), "true"]))
        # Rules have no effect on loopback while the local table comes first.
        run_or_skip("ip rule add pref 2 lookup local")
        run("ip rule del pref 0")
        yield cut


def as_user(user):
    """The prefix of a command that runs with this user id, and still has access to the caller's files."""
    return ["setpriv", f"--reuid={user}", "--inh-caps=+dac_override", "--ambient-caps=+dac_override", "--securebits=+no_setuid_fixup"]
