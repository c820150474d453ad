"""Servers of other projects, and the program with ours. Each stops at the end of its `with` block."""

import json
import socket
import subprocess
import tempfile
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import NamedTuple, TypeAlias

import grpc
from opentelemetry import propagate
from opentelemetry.sdk.trace import ReadableSpan, TracerProvider
from opentelemetry.sdk.trace.export import SimpleSpanProcessor
from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter
from opentelemetry.trace import SpanKind

# Messages are bytes: no code is generated.
Method: TypeAlias = "grpc.UnaryUnaryMultiCallable[bytes, bytes]"

# The SDK has its defaults: a trace is recorded unless its parent is not sampled.
SPANS = InMemorySpanExporter()
provider = TracerProvider()
provider.add_span_processor(SimpleSpanProcessor(SPANS))
TRACER = provider.get_tracer("interop")


def served_spans(expected: int = 0) -> list[ReadableSpan]:
    """Returns the spans that `web` has recorded since the last call. A span ends shortly after its response."""
    deadline = time.monotonic() + 2
    while True:
        spans = [span for span in SPANS.get_finished_spans() if span.kind is SpanKind.SERVER]
        if len(spans) >= expected or time.monotonic() > deadline:
            SPANS.clear()
            return spans
        time.sleep(0.01)


class Ours(NamedTuple):
    """The addresses of our servers."""

    web: str
    rpc: str


@contextmanager
def ours(program: str) -> Iterator[Ours]:
    with subprocess.Popen([program], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as process:
        assert process.stdout
        try:
            yield Ours(**json.loads(process.stdout.readline()))
        finally:
            process.kill()


class Web(BaseHTTPRequestHandler):
    """Records a span for each request. Rejects the first request to `/busy`, with a `retry-after` of one second."""

    protocol_version = "HTTP/1.1"
    is_busy = True

    def do_GET(self) -> None:
        fields = {name.lower(): value for name, value in self.headers.items()}
        with TRACER.start_as_current_span("serve", propagate.extract(fields), SpanKind.SERVER):
            is_rejected = self.path == "/busy" and Web.is_busy
            self.send_response(503 if is_rejected else 200)
            if is_rejected:
                Web.is_busy = False
                self.send_header("retry-after", "1")
            self.send_header("content-length", "0")
            self.end_headers()

    def log_message(self, format: str, *arguments: object) -> None:
        pass


@contextmanager
def web() -> Iterator[str]:
    with ThreadingHTTPServer(("127.0.0.1", 0), Web) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield f"http://127.0.0.1:{server.server_port}"
        finally:
            server.shutdown()


class Rpc:
    """A grpcio service that fails the first calls with each name, with or without pushback."""

    def __init__(self) -> None:
        self.calls: dict[str, int] = {}

    def work(self, message: bytes, context: grpc.ServicerContext) -> bytes:
        ask = json.loads(message)
        call = self.calls[ask["name"]] = self.calls.get(ask["name"], 0) + 1
        left = context.time_remaining()
        if call <= ask.get("failures", 0):
            if pushback := ask.get("pushback_ms"):
                context.set_trailing_metadata((("grpc-retry-pushback-ms", str(pushback)),))
            context.abort(grpc.StatusCode.UNAVAILABLE, "the request asked for a failure")
        time.sleep(ask.get("ms", 0) / 1000)
        return json.dumps({"call": call, "left_ms": round(1000 * left)}).encode()


@contextmanager
def rpc() -> Iterator[str]:
    server = grpc.server(ThreadPoolExecutor(8))
    methods: dict[str, grpc.RpcMethodHandler[bytes, bytes]] = {"Work": grpc.unary_unary_rpc_method_handler(Rpc().work)}
    server.add_generic_rpc_handlers([grpc.method_handlers_generic_handler("kit.Kit", methods)])
    port = server.add_insecure_port("127.0.0.1:0")
    server.start()
    try:
        yield f"127.0.0.1:{port}"
    finally:
        server.stop(None)


NGINX = """
daemon off;
worker_processes 1;
pid nginx.pid;
error_log error.log;
events {{}}
http {{
    access_log access.log;
    client_body_temp_path tmp;
    proxy_temp_path tmp;
    fastcgi_temp_path tmp;
    uwsgi_temp_path tmp;
    scgi_temp_path tmp;
    server {{
        listen 127.0.0.1:{port};
        location / {{ return 200; }}
        # Closes a connection after five requests, or after 40 ms without one.
        location /few {{ keepalive_requests 5; return 200; }}
        location /idle {{ keepalive_timeout 40ms; return 200; }}
        location /limited {{ add_header retry-after 60 always; return 429; }}
    }}
}}
"""


class Nginx(NamedTuple):
    url: str
    log: Path

    def served(self, path: str) -> int:
        """Returns the number of requests with this path in the log."""
        return self.log.read_text(encoding="utf-8").count(f" {path} HTTP")


@contextmanager
def nginx() -> Iterator[Nginx]:
    with socket.create_server(("127.0.0.1", 0)) as free:
        port = free.getsockname()[1]
    with tempfile.TemporaryDirectory() as folder:
        config = Path(folder, "nginx.conf")
        config.write_text(NGINX.format(port=port), encoding="utf-8")
        command = ["nginx", "-p", folder, "-c", str(config), "-e", "error.log"]
        with subprocess.Popen(command) as process:
            try:
                # nginx writes this file once it has the port. Another process could have taken the port before.
                while not Path(folder, "nginx.pid").exists():
                    if process.poll() is not None:
                        raise RuntimeError("nginx did not start; see its messages above")
                    time.sleep(0.02)
                yield Nginx(f"http://127.0.0.1:{port}", Path(folder, "access.log"))
            finally:
                process.terminate()
