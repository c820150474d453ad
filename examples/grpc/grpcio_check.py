"""Calls the server of this example with grpcio: a keyed write whose reply is lost runs once.

    grpcio_check.py <path of mainstay-grpc-example>

Messages are bytes, so no code is generated.
"""

import json
import os
import socket
import subprocess
import sys
import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress

import grpc

SECONDS = 30
ACME = ("authorization", "Bearer acme-token")
GLOBEX = ("authorization", "Bearer globex-token")
TRACE_ID = "0af7651916cd43dd8448eb211c80319c"
# The type of the HTTP/2 frame that begins a reply.
HEADERS = 1
# Item { name: "tea" }
TEA = b"\x0a\x03tea"

RETRIES = {
    "methodConfig": [
        {
            "name": [{"service": "shop.v1.Stock", "method": "Reserve"}],
            "retryPolicy": {
                "maxAttempts": 5,
                "initialBackoff": "0.1s",
                "maxBackoff": "1s",
                "backoffMultiplier": 2,
                "retryableStatusCodes": ["UNAVAILABLE"],
            },
        }
    ]
}


class Network:
    """Forwards connections to the server, and cuts the first one when its reply begins."""

    def __init__(self, server: tuple[str, int]) -> None:
        self.server = server
        self.lost = 0
        self.listener = socket.create_server(("127.0.0.1", 0))
        self.address = f"127.0.0.1:{self.listener.getsockname()[1]}"
        threading.Thread(target=self.accept, daemon=True).start()

    def accept(self) -> None:
        while True:
            client, _ = self.listener.accept()
            server = socket.create_connection(self.server)
            threading.Thread(target=self.forward_requests, args=(client, server), daemon=True).start()
            threading.Thread(target=self.forward_replies, args=(server, client), daemon=True).start()

    def forward_requests(self, client: socket.socket, server: socket.socket) -> None:
        with suppress(OSError):
            while data := client.recv(65536):
                server.sendall(data)
            server.shutdown(socket.SHUT_RDWR)

    def forward_replies(self, server: socket.socket, client: socket.socket) -> None:
        with suppress(OSError), server.makefile("rb") as frames:
            while head := frames.read(9):
                if head[3] == HEADERS and not self.lost:
                    self.lost += 1
                    break
                client.sendall(head + frames.read(int.from_bytes(head[:3])))
            client.shutdown(socket.SHUT_RDWR)


@contextmanager
def serve(program: str) -> Iterator[tuple[str, int]]:
    """Starts the server. At the end, SIGTERM must stop it without an error."""
    variables = {**os.environ, "LISTEN": "127.0.0.1:0", "NOTICE_MS": "0"}
    with subprocess.Popen([program, "serve"], env=variables, stdout=subprocess.PIPE, text=True) as process:
        assert process.stdout
        try:
            yield "127.0.0.1", int(process.stdout.readline().rpartition(":")[2])
            process.terminate()
            assert process.wait(SECONDS) == 0
        finally:
            process.kill()


def connect(address: str, *, retries: bool = False) -> grpc.Channel:
    config = json.dumps(RETRIES if retries else {})
    return grpc.insecure_channel(address, [("grpc.service_config", config), ("grpc.enable_http_proxy", 0)])


def count(channel: grpc.Channel) -> int:
    method: grpc.UnaryUnaryMultiCallable[bytes, bytes] = channel.unary_unary("/shop.v1.Stock/Count")
    return method(TEA, SECONDS, (ACME,))[1]


def reserve(channel: grpc.Channel, items: int, *metadata: tuple[str, str]) -> tuple[bytes, bool]:
    """Returns the reservation, and whether it is a replay."""
    method: grpc.UnaryUnaryMultiCallable[bytes, bytes] = channel.unary_unary("/shop.v1.Stock/Reserve")
    reservation, call = method.with_call(TEA + bytes([0x10, items]), SECONDS, metadata, wait_for_ready=True)
    return reservation, any(name == "idempotency-replayed" for name, _ in call.initial_metadata())


def failure(channel: grpc.Channel, items: int, *metadata: tuple[str, str]) -> grpc.StatusCode:
    try:
        reserve(channel, items, *metadata)
    except grpc.RpcError as error:
        return error.code()
    raise AssertionError("the call succeeded")


def check(server: tuple[str, int]) -> None:
    with connect(f"{server[0]}:{server[1]}") as direct:
        network = Network(server)
        key = ("idempotency-key", "order-7")
        with connect(network.address) as lossy:
            trace = ("traceparent", f"00-{TRACE_ID}-b7ad6b7169203331-01")
            assert failure(lossy, 3, ACME, key, trace) == grpc.StatusCode.UNAVAILABLE
            assert (network.lost, count(direct)) == (1, 97)
            reservation, is_replay = reserve(lossy, 3, ACME, key)
        assert is_replay
        assert (reservation[1], count(direct)) == (97, 97)
        assert reservation.endswith(TRACE_ID.encode())
        print("a write that is sent again after a lost reply gets the first reply")

        network = Network(server)
        with connect(network.address, retries=True) as lossy:
            reservation, is_replay = reserve(lossy, 5, ACME, ("idempotency-key", "order-8"))
        assert is_replay
        assert (network.lost, reservation[1], count(direct)) == (1, 92, 92)
        print("a write that grpcio retries after a lost reply runs once")

        assert failure(direct, 4, ACME, key) == grpc.StatusCode.INVALID_ARGUMENT
        assert failure(direct, 3, key) == grpc.StatusCode.UNAUTHENTICATED
        assert not reserve(direct, 3, GLOBEX, key)[1]
        assert count(direct) == 89
        print("a key belongs to one request of one tenant")

        assert failure(direct, 3, ACME) == grpc.StatusCode.INVALID_ARGUMENT
        assert count(direct) == 89
        print("a write without a key does not run")


if __name__ == "__main__":
    with serve(sys.argv[1]) as started:
        check(started)
