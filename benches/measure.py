"""What the benches share: a process's CPU and memory, machine and table, and both doors of a server."""
import json
import os
import pathlib
import platform
import re
import socket
import struct
import sys
import time

ROOT = pathlib.Path(__file__).resolve().parent.parent
sys.path[:0] = [str(ROOT / "examples"), str(ROOT / "tests/peers")]
sys.path += [str(ROOT / "tests/compat"), str(ROOT / "tests/compat/jobs")]
from server import with_engine

TICKS = os.sysconf("SC_CLK_TCK")


def cpu_seconds(pid):
    """User and system time of a process and its engine process, all their threads."""
    # The id of the clock that clock_getcpuclockid(3) gives for a process.
    return sum(time.clock_gettime(~one << 3 | 2) for one in with_engine(pid))


def memory_mb(pid, field="VmRSS"):
    """Resident megabytes now (VmRSS) or at their peak (VmHWM), of a process and its engine process."""
    status = "".join(pathlib.Path(f"/proc/{one}/status").read_text() for one in with_engine(pid))
    return sum(map(int, re.findall(rf"{field}:\s+(\d+) kB", status))) / 1024


def own_control_group(controller):
    """The folder of this process's control group, and whether the controller is one of cgroup v1."""
    lines = (line.split(":", 2) for line in pathlib.Path("/proc/self/cgroup").read_text().splitlines())
    own = {name: path for _, names, path in lines for name in names.split(",")}
    is_v1 = controller in own
    return pathlib.Path("/sys/fs/cgroup", controller + own[controller] if is_v1 else own[""].lstrip("/")), is_v1


def machine():
    """One line that says where the figures come from."""
    try:
        model = re.search(r"model name\s*:\s*(.+)", pathlib.Path("/proc/cpuinfo").read_text())[1]
    except (OSError, TypeError):
        model = platform.machine()
    return f"{os.cpu_count()} cores, {model}, {platform.system()} {platform.release()}"


def ask_api_versions(port):
    """One ApiVersions v0 request; true when it is answered without an error."""
    with socket.create_connection(("127.0.0.1", port), timeout=5) as s:
        s.sendall(struct.pack(">ihhih5s", 15, 18, 0, 7, 5, b"bench"))
        size = struct.unpack(">i", s.recv(4, socket.MSG_WAITALL))[0]
        answer = s.recv(size, socket.MSG_WAITALL)
        return struct.unpack(">ih", answer[:6]) == (7, 0)


def table(title, columns, rows):
    """Prints rows of (name, value, value...) under their columns. `bench report` gets them through the file that it names."""
    cells = [["", *columns], *[[str(c) for c in row] for row in rows]]
    if path := os.environ.get("ANDIRON_BENCH_TABLES"):
        with open(path, "a") as file:
            print(json.dumps(cells), file=file)
    widths = [max(len(row[i]) for row in cells) for i in range(len(cells[0]))]
    print(f"\n{title}\n{machine()}\n")
    for row in cells:
        print("  " + row[0].ljust(widths[0]) + "".join("  " + c.rjust(w) for c, w in zip(row[1:], widths[1:])))
    print(flush=True)
