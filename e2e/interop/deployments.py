"""Replaces the instances behind HAProxy in TCP mode, while clients with open connections send POSTs without retries.

    deployments.py <program> [deployments]    the program with our servers; 20 deployments by default

Each deployment replaces both instances, one after the other. The check fails if a client loses a POST. For comparison,
two more clients call a route without a stack, whose responses do not end their connections.
"""

import json
import os
import signal
import socket
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, ExitStack, contextmanager
from dataclasses import dataclass, field
from pathlib import Path

import grpc
import requests

INSTANCES = 2
THREADS = 4

HAPROXY = """
global
    maxconn 400
    nbthread 1
    stats socket {control} level admin
defaults
    mode tcp
    retries 0
    timeout connect 5s
    timeout check 5s
    timeout client 60s
    timeout server 60s
listen web
    bind fd@{web}
    balance roundrobin
    option httpchk GET /health/ready
    server s0 127.0.0.1:{instances[0].web} check inter 100ms fall 2 rise 1
    server s1 127.0.0.1:{instances[1].web} check inter 100ms fall 2 rise 1
listen rpc
    bind fd@{rpc}
    balance roundrobin
    server s0 127.0.0.1:{instances[0].rpc} track web/s0
    server s1 127.0.0.1:{instances[1].rpc} track web/s1
"""


@dataclass
class Instance:
    process: subprocess.Popen[str]
    web: int
    rpc: int


@dataclass
class Results:
    """The POSTs of one kind of client, and the ids of the instances that responded."""

    sent: int = 0
    instances: list[str] = field(default_factory=list)
    errors: list[str] = field(default_factory=list)


@dataclass
class Haproxy:
    web: str
    rpc: str
    control: Path

    def replace(self, number: int, new: Instance) -> None:
        """Gives the place `number` to a new instance, and waits until that instance gets connections."""
        for backend, port in ("rpc", new.rpc), ("web", new.web):
            with socket.socket(socket.AF_UNIX) as control:
                control.connect(str(self.control))
                control.sendall(f"set server {backend}/s{number} addr 127.0.0.1 port {port}\n".encode())
                control.recv(1024)
        deadline = time.monotonic() + 30
        while requests.post(f"{self.web}/orders", timeout=10).text != str(new.process.pid):
            if time.monotonic() > deadline:
                raise RuntimeError("HAProxy sends no request to the new instance")
            time.sleep(0.01)


def start(stack: ExitStack, *command: str, sockets: tuple[int, ...] = ()) -> subprocess.Popen[str]:
    """Starts a process that is killed with `stack`."""
    process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, pass_fds=sockets, text=True)
    stack.enter_context(process)
    stack.callback(process.kill)
    return process


def start_instance(stack: ExitStack, program: str) -> Instance:
    process = start(stack, program, "instance")
    assert process.stdout
    return Instance(process, **json.loads(process.stdout.readline()))


def start_haproxy(stack: ExitStack, instances: list[Instance]) -> Haproxy:
    folder = Path(stack.enter_context(tempfile.TemporaryDirectory()))
    web, rpc = (stack.enter_context(socket.create_server(("127.0.0.1", 0))) for _ in range(2))
    config, control = folder / "haproxy.cfg", folder / "control"
    text = HAPROXY.format(control=control, web=web.fileno(), rpc=rpc.fileno(), instances=instances)
    config.write_text(text, encoding="utf-8")
    start(stack, "haproxy", "-q", "-db", "-f", str(config), sockets=(web.fileno(), rpc.fileno()))
    haproxy = Haproxy(f"http://127.0.0.1:{web.getsockname()[1]}", f"127.0.0.1:{rpc.getsockname()[1]}", control)
    requests.get(f"{haproxy.web}/health/ready", timeout=30).raise_for_status()
    return haproxy


@contextmanager
def with_requests(url: str) -> Iterator[Callable[[], str]]:
    def post() -> str:
        response = session.post(url, "tea", timeout=10)
        response.raise_for_status()
        return response.text

    with requests.Session() as session:
        session.trust_env = False
        yield post


@contextmanager
def with_grpcio(address: str) -> Iterator[Callable[[], str]]:
    with grpc.insecure_channel(address, options=[("grpc.use_local_subchannel_pool", 1)]) as channel:
        method: grpc.UnaryUnaryMultiCallable[bytes, bytes] = channel.unary_unary("/kit.Kit/Order")
        yield lambda: method(b"tea", timeout=10).decode()


@contextmanager
def python_load(client: Callable[[str], AbstractContextManager[Callable[[], str]]], target: str) -> Iterator[Results]:
    """Keeps threads busy during the `with` block, each with its own connection."""
    results, lock, end = Results(), threading.Lock(), threading.Event()

    def run(pause: float) -> None:
        with client(target) as post:
            while not end.wait(pause):
                try:
                    results.instances.append(post())
                except (requests.RequestException, grpc.RpcError) as error:
                    results.errors.append(repr(error))
                with lock:
                    results.sent += 1

    threads = [threading.Thread(target=run, args=[0.005 + 0.002 * number]) for number in range(THREADS)]
    for thread in threads:
        thread.start()
    try:
        yield results
    finally:
        end.set()
        for thread in threads:
            thread.join()


@contextmanager
def reqwest_load(program: str, url: str) -> Iterator[Results]:
    results = Results()
    with ExitStack() as stack:
        process = start(stack, program, "load", url)
        yield results
        vars(results).update(json.loads(process.communicate(timeout=30)[0]))


def deploy(program: str, deployments: int) -> dict[str, Results]:
    with ExitStack() as servers, ExitStack() as clients:
        instances = [start_instance(servers, program) for _ in range(INSTANCES)]
        haproxy = start_haproxy(servers, instances)
        loads = {
            "reqwest": reqwest_load(program, f"{haproxy.web}/orders"),
            "requests": python_load(with_requests, f"{haproxy.web}/orders"),
            "grpcio": python_load(with_grpcio, haproxy.rpc),
            "reqwest, no stack": reqwest_load(program, f"{haproxy.web}/bare"),
            "requests, no stack": python_load(with_requests, f"{haproxy.web}/bare"),
        }
        results = {name: clients.enter_context(load) for name, load in loads.items()}
        for number in list(range(INSTANCES)) * deployments:
            old, instances[number] = instances[number], start_instance(servers, program)
            old.process.terminate()
            if old.process.wait(30) != 0:
                raise RuntimeError("the shutdown of an instance was not clean")
            haproxy.replace(number, instances[number])
    return results


def main() -> None:
    _, program, *count = sys.argv
    deployments = int(count[0]) if count else 20
    # requests and grpcio would send even loopback calls to the proxy of `http_proxy`.
    os.environ.update(no_proxy="127.0.0.1", no_grpc_proxy="127.0.0.1")
    # Exits through the `with` blocks, which stop every process.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit("terminated"))
    faults = []
    print(f"{'client':20}{'POSTs':>8}{'lost':>6}{'instances':>11}")
    for name, results in deploy(program, deployments).items():
        instances = len(set(results.instances))
        print(f"{name:20}{results.sent:8}{len(results.errors):6}{instances:11}")
        if results.errors and not name.endswith("no stack"):
            faults.append(f"{name} lost POSTs, the first with {results.errors[0]}")
        if instances < deployments * INSTANCES:
            faults.append(f"{name} reached only {instances} instances, so it was not busy in each deployment")
    if faults:
        sys.exit("\n".join(faults))


if __name__ == "__main__":
    main()
