#!/usr/bin/env python3
"""Measures the work that an order causes in PostgreSQL, on a server of its own.

    cargo build --release -p mainstay-postgres-cost
    stores/cost/measure.py rates target/release/place_orders
    stores/cost/measure.py counts target/release/place_orders \\
        --example target/debug/mainstay-orders --dbos PYTHON_WITH_DBOS

Give several builds to compare them in one run. Each case has a database of its own.
"""

import argparse
import glob
import itertools
import os
import shutil
import socket
import statistics
import subprocess
import tempfile
import time
import urllib.error
import urllib.request
import uuid
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Protocol

DRIVERS = ["sqlx", "deadpool"]
# With and without `Database::shared_connections`.
WAYS = ["shared", "unshared"]
DISTANCES = {"0 ms": "direct", "2 ms": "2"}
CUSTOMERS = 64
ROUND_SECONDS = 2
# Orders for the counts. They are a second apart, so that none shares the polls after another.
ORDERS = 20
# A session that becomes idle reports its commits after at most 10 s.
REPORT_SECONDS = 11
REPLICAS = 3

COUNTED = """
SELECT coalesce(sum(calls) FILTER (WHERE toplevel), 0),
    coalesce(sum(calls) FILTER (WHERE NOT toplevel), 0),
    min(xact_commit),
    coalesce(sum(total_plan_time + total_exec_time) FILTER (WHERE toplevel), 0)
FROM pg_stat_database LEFT JOIN pg_stat_statements ON dbid = datid WHERE datname = '{}'"""
COLUMNS = ["statements", "nested", "commits", "ms in the server", "packets"]


def free_port() -> int:
    with socket.create_server(("127.0.0.1", 0)) as listener:
        return int(listener.getsockname()[1])


class Server:
    """A running PostgreSQL."""

    def __init__(self, programs: Path, port: int) -> None:
        self.programs = programs
        self.address = f"127.0.0.1:{port}"

    def url(self, database: str) -> str:
        return f"postgresql://postgres@{self.address}/{database}"

    def query(self, sql: str) -> str:
        command = [str(self.programs / "psql"), "-XAtc", sql, self.url("postgres")]
        return subprocess.check_output(command, text=True).strip()

    def create_database(self) -> str:
        name = f"shop_{uuid.uuid4().hex}"
        self.query(f"CREATE DATABASE {name}")
        return name


@contextmanager
def postgres(settings: list[str]) -> Iterator[Server]:
    initdb = shutil.which("initdb") or max(glob.glob("/usr/lib/postgresql/*/bin/initdb"))
    programs = Path(initdb).resolve().parent
    user = "postgres" if os.geteuid() == 0 else None

    def run(program: str, *arguments: str) -> None:
        command = [str(programs / program), "-D", f"{folder}/data", *arguments]
        subprocess.run(command, user=user, cwd=folder, stdout=subprocess.DEVNULL, check=True)

    with tempfile.TemporaryDirectory() as folder:
        os.chmod(folder, 0o777)
        port = free_port()
        always = [
            f"port={port}",
            "listen_addresses=127.0.0.1",
            "unix_socket_directories=",
            "max_connections=300",
        ]
        options = " ".join(f"-c {setting}" for setting in always + settings)
        run("initdb", "--no-sync", "--auth=trust", "--username=postgres", "--encoding=UTF8")
        run("pg_ctl", "start", "-l", f"{folder}/log", "-o", options)
        try:
            yield Server(programs, port)
        finally:
            run("pg_ctl", "stop", "-m", "immediate")


class Shop(Protocol):
    """One or more processes that take orders."""

    replicas: int

    def order(self) -> None: ...

    def packets(self) -> int: ...


class Program:
    """A process with the input and output of `place_orders`."""

    replicas = 1

    def __init__(self, stack: ExitStack, command: list[str]) -> None:
        pipe = subprocess.PIPE
        self.process = subprocess.Popen(command, stdin=pipe, stdout=pipe, text=True)
        stack.enter_context(self.process)
        stack.callback(self.process.kill)

    def place(self, orders: int, customers: int) -> list[str]:
        assert self.process.stdin and self.process.stdout
        print(orders, customers, file=self.process.stdin, flush=True)
        reply: list[str] = self.process.stdout.readline().split()
        if not reply:
            raise RuntimeError(f"{self.process.args!r} has ended")
        return reply

    def rate(self, orders: int) -> float:
        return orders / float(self.place(orders, CUSTOMERS)[0])

    def order(self) -> None:
        self.place(1, 1)

    def packets(self) -> int:
        return int(self.place(0, 0)[1])


class Example:
    """Replicas of `examples/orders`, with their simulated providers. They take turns."""

    replicas = REPLICAS

    def __init__(self, stack: ExitStack, program: str, url: str) -> None:
        addresses = [f"127.0.0.1:{free_port()}" for _ in range(self.replicas)]
        for address in addresses:
            settings = {"DATABASE_URL": url, "LISTEN": address, "LISTEN_PRIVATE": "127.0.0.1:0"}
            process = subprocess.Popen([program], env=settings, stdout=subprocess.DEVNULL)
            stack.enter_context(process)
            stack.callback(process.kill)
        self.turns = itertools.cycle(addresses)
        self.client = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        for address in addresses:
            self.wait_for(address)

    def wait_for(self, address: str) -> None:
        for _ in range(300):
            try:
                self.client.open(f"http://{address}/health/ready").close()
                return
            except urllib.error.URLError:
                time.sleep(0.2)
        raise RuntimeError(f"the replica at {address} is not ready")

    def order(self) -> None:
        headers = {
            "content-type": "application/json",
            "idempotency-key": uuid.uuid4().hex,
            "x-customer": uuid.uuid4().hex,
        }
        url = f"http://{next(self.turns)}/orders"
        with self.client.open(urllib.request.Request(url, b'{"item": "tea"}', headers)) as response:
            body = response.read()
        if b"booked" not in body:
            raise RuntimeError(f"an order was not booked: {body!r}")

    def packets(self) -> int:
        return 0


def count(server: Server, database: str, shop: Shop) -> tuple[list[float], list[float]]:
    """Returns the counts of one order without the idle work, and of an idle replica's second."""

    def read() -> list[float]:
        counted = server.query(COUNTED.format(database)).split("|")
        return [*map(float, counted), shop.packets()]

    def during(work: Callable[[], None]) -> tuple[list[float], float]:
        began = time.monotonic()
        before = read()
        work()
        time.sleep(REPORT_SECONDS)
        added = [after - earlier for after, earlier in zip(read(), before, strict=True)]
        return added, time.monotonic() - began

    def place_orders() -> None:
        for _ in range(ORDERS):
            shop.order()
            time.sleep(1)

    during(place_orders)  # prepares the statements
    busy, busy_seconds = during(place_orders)
    idle, idle_seconds = during(lambda: time.sleep(60 - REPORT_SECONDS))
    rates = [total / idle_seconds for total in idle]
    order = [(total - rate * busy_seconds) / ORDERS for total, rate in zip(busy, rates, strict=True)]
    return order, [rate / shop.replicas for rate in rates]


def counts(builds: dict[str, str], examples: dict[str, str], dbos: str | None) -> None:
    settings = [
        "shared_preload_libraries=pg_stat_statements",
        "pg_stat_statements.track=all",
        "pg_stat_statements.track_planning=on",
        "autovacuum=off",  # its commits would count
    ]
    with postgres(settings) as server, ExitStack() as stack:
        server.query("CREATE EXTENSION pg_stat_statements")
        cases: dict[str, tuple[str, Shop]] = {}
        for name, program in examples.items():
            database = server.create_database()
            example = Example(stack, program, server.url(database))
            cases[f"examples/orders, {name}"] = (database, example)
        for driver in DRIVERS:
            for name, (program, way) in ways(builds).items():
                database = server.create_database()
                command = [program, server.address, database, driver, way, "0"]
                cases[f"{driver}, {name}"] = (database, Program(stack, command))
        if dbos:
            database = server.create_database()
            command = [dbos, str(Path(__file__).with_name("dbos_orders.py")), server.url(database)]
            cases["DBOS Transact"] = (database, Program(stack, command))
        with ThreadPoolExecutor(len(cases)) as threads:
            results = list(threads.map(lambda case: count(server, *case), cases.values()))
    for index, title in enumerate(["One order", "A second of an idle replica"]):
        print(f"\n| {title} | {' | '.join(COLUMNS)} |")
        for name, result in zip(cases, results, strict=True):
            print(f"| {name} | {' | '.join(f'{value:.1f}' for value in result[index])} |")


def rates(builds: dict[str, str], rounds: int) -> None:
    print(f"| Orders a second | median of {rounds} | range | ratio to plain SQL, by round |")
    with postgres([]) as server:
        for driver, (distance, argument) in itertools.product(DRIVERS, DISTANCES.items()):
            with ExitStack() as stack:
                shops = {}
                for name, (program, way) in ways(builds).items():
                    database = server.create_database()
                    command = [program, server.address, database, driver, way, argument]
                    shops[name] = Program(stack, command)
                measured = take_turns(shops, rounds)
            plain = measured["plain SQL"]
            for name, values in measured.items():
                ratios = [value / other for value, other in zip(values, plain, strict=True)]
                print(
                    f"| {driver}, {distance}, {name} | {statistics.median(values):.0f} "
                    f"| {min(values):.0f} to {max(values):.0f} | {statistics.median(ratios):.3f} |",
                    flush=True,
                )


def take_turns(shops: dict[str, Program], rounds: int) -> dict[str, list[float]]:
    """Measures in short rounds, so that other load on the machine slows all shops down."""
    sizes = {}
    for name, shop in shops.items():
        shop.rate(5 * CUSTOMERS)  # opens the connections
        sizes[name] = int(shop.rate(5 * CUSTOMERS) * ROUND_SECONDS)
    measured: dict[str, list[float]] = {name: [] for name in shops}
    for _ in range(rounds):
        for name, shop in shops.items():
            measured[name].append(shop.rate(sizes[name]))
    return measured


def ways(builds: dict[str, str]) -> dict[str, tuple[str, str]]:
    """Returns the program and its way for each build, and for the baseline."""
    safe = {f"{name}, {way}": (program, way) for name, program in builds.items() for way in WAYS}
    return {**safe, "plain SQL": (next(iter(builds.values())), "plain")}


def named(argument: str) -> tuple[str, str]:
    name, _, path = argument.rpartition("=")
    if not os.access(path, os.X_OK):
        raise argparse.ArgumentTypeError(f"{argument!r} is not [NAME=]PATH of a program")
    return name or path, os.path.abspath(path)


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("table", choices=["counts", "rates"])
    parser.add_argument("builds", nargs="+", type=named, help="[NAME=]PATH of place_orders")
    parser.add_argument("--example", action="append", default=[], type=named, help="[NAME=]PATH")
    parser.add_argument("--dbos", help="a Python that has the package dbos")
    parser.add_argument("--rounds", type=int, default=7)
    arguments = parser.parse_args()
    if arguments.table == "counts":
        counts(dict(arguments.builds), dict(arguments.example), arguments.dbos)
    else:
        rates(dict(arguments.builds), arguments.rounds)


if __name__ == "__main__":
    main()
