"""Runs our servers and clients against grpcio, requests, OpenTelemetry and nginx, over loopback.

    checks.py <program>    the program with our servers and clients

Prints one line for each check: `ok` or `FAILED`, its name, and the observed values.
"""

import json
import os
import signal
import sys
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from typing import Any, NamedTuple

import grpc
import requests
from opentelemetry import propagate
from opentelemetry.trace import SpanContext
from requests.adapters import HTTPAdapter
from urllib3.util import Retry

import peers


class Peers(NamedTuple):
    ours: peers.Ours
    web: str
    rpc: str
    nginx: peers.Nginx


# True if the check passes, and the observed values.
Result = tuple[bool, str]
CHECKS: list[Callable[[Peers], Result]] = []


def check(run: Callable[[Peers], Result]) -> Callable[[Peers], Result]:
    CHECKS.append(run)
    return run


class Reply(NamedTuple):
    """The result of a gRPC call by grpcio."""

    code: str
    metadata: dict[str, str]
    body: dict[str, Any]
    seconds: float

    def pushback_ms(self) -> int:
        return int(self.metadata.get("grpc-retry-pushback-ms", -1))

    def __str__(self) -> str:
        return f"{self.code} after {self.seconds:.2f} s"


# A service config that retries UNAVAILABLE and the rejections of a full server.
RETRIES = {
    "methodConfig": [
        {
            "name": [{"service": "kit.Kit"}],
            "retryPolicy": {
                "maxAttempts": 4,
                "initialBackoff": "0.01s",
                "maxBackoff": "0.1s",
                "backoffMultiplier": 2,
                "retryableStatusCodes": ["UNAVAILABLE", "RESOURCE_EXHAUSTED", "ABORTED"],
            },
        }
    ]
}


def call(address: str, message: object, key: str = "", timeout: float = 10, config: object = None) -> Reply:
    options = [("grpc.service_config", json.dumps(config or {})), ("grpc.use_local_subchannel_pool", 1)]
    began = time.monotonic()
    with grpc.insecure_channel(address, options=options) as channel:
        method: peers.Method = channel.unary_unary("/kit.Kit/Work")
        keys = (("idempotency-key", key),) if key else ()
        reply = method.future(json.dumps(message).encode(), timeout=timeout, metadata=keys)
        code = reply.code()
        fields = [*reply.initial_metadata(), *reply.trailing_metadata()]
        body = json.loads(reply.result()) if code is grpc.StatusCode.OK else {}
    metadata = {str(name): str(value) for name, value in fields}
    return Reply(code.name, metadata, body, time.monotonic() - began)


@contextmanager
def during(*calls: Callable[[], object]) -> Iterator[None]:
    """Runs these calls in threads during the `with` block, which begins after they have started."""
    with ThreadPoolExecutor(len(calls)) as pool:
        running = [pool.submit(one) for one in calls]
        time.sleep(0.15)
        yield
        for one in running:
            one.result()


def session(**retry: Any) -> requests.Session:
    session = requests.Session()
    session.mount("http://", HTTPAdapter(max_retries=Retry(total=5, raise_on_status=False, **retry)))
    return session


def with_our_client(
    p: Peers, *urls: str, method: str = "GET", pause_ms: int = 0, fields: dict[str, str] | None = None
) -> dict[str, Any]:
    """Sends requests with our client, and returns the results. `fields` are the headers of the incoming request."""
    calls: dict[str, Any] = {"method": method, "urls": urls, "pause_ms": pause_ms}
    answer = requests.post(f"http://{p.ours.web}/calls", json=calls, headers=fields, timeout=60)
    answer.raise_for_status()
    results: dict[str, Any] = answer.json()
    return results


def with_our_rpc_client(p: Peers, message: object, deadline_ms: int = 5000) -> tuple[str, float]:
    """Makes a call with our gRPC client, and returns its result and duration."""
    ask: dict[str, Any] = {"address": p.rpc, "message": json.dumps(message), "deadline_ms": deadline_ms}
    answer = requests.post(f"http://{p.ours.web}/rpc", json=ask, timeout=60)
    answer.raise_for_status()
    return answer.json()["results"][0], answer.json()["seconds"]


# Our gRPC server, called by grpcio.


@check
def handler_gets_the_deadline_of_grpcio(p: Peers) -> Result:
    left = call(p.ours.rpc, {}, timeout=0.5).body["left_ms"]
    return 100 < left <= 500, f"{left} of 500 ms left"


@check
def grpcio_reads_the_status_of_the_handler(p: Peers) -> Result:
    reply = call(p.ours.rpc, {"fails": True})
    return reply.code == "FAILED_PRECONDITION", str(reply)


@check
def grpcio_reads_the_status_of_a_timeout(p: Peers) -> Result:
    reply = call(p.ours.rpc, {"ms": 3000})
    return reply.code == "DEADLINE_EXCEEDED" and reply.seconds < 2, str(reply)


@check
def grpcio_reads_the_status_and_pushback_of_a_full_server(p: Peers) -> Result:
    slow = {"ms": 500}
    with during(*[lambda: call(p.ours.rpc, slow)] * 2):
        reply = call(p.ours.rpc, {})
    seen = reply.code, reply.pushback_ms()
    return seen == ("RESOURCE_EXHAUSTED", 300), f"{reply}, pushback {seen[1]} ms"


@check
def grpcio_waits_for_the_pushback(p: Peers) -> Result:
    with during(*[lambda: call(p.ours.rpc, {"ms": 400})] * 2):
        reply = call(p.ours.rpc, {}, config=RETRIES)
    return reply.code == "OK" and 0.3 <= reply.seconds < 1.5, str(reply)


@check
def grpcio_gets_a_replay(p: Peers) -> Result:
    first, second = [call(p.ours.rpc, {}, key="replay") for _ in range(2)]
    other = call(p.ours.rpc, {"ms": 1}, key="replay")
    is_replay = first.body == second.body and "idempotency-replayed" in second.metadata
    seen = f"{first.body}, then {second.body}, and {other.code} for another message"
    return is_replay and other.code == "INVALID_ARGUMENT", seen


@check
def grpcio_reads_a_short_pushback_of_a_duplicate_in_flight(p: Peers) -> Result:
    slow = {"ms": 500}
    with during(lambda: call(p.ours.rpc, slow, key="duplicate")):
        reply = call(p.ours.rpc, slow, key="duplicate")
    pushback = reply.pushback_ms()
    return reply.code == "ABORTED" and 0 <= pushback <= 2000, f"{reply}, pushback {pushback} ms"


@check
def busy_server_is_healthy(p: Peers) -> Result:
    serving = b"\x08\x01"
    with (
        during(*[lambda: call(p.ours.rpc, {"ms": 500})] * 2),
        grpc.insecure_channel(p.ours.rpc) as channel,
    ):
        method: peers.Method = channel.unary_unary("/grpc.health.v1.Health/Check")
        health = method(b"", timeout=1)
    return health == serving, f"the health service responds {health!r}"


# Our HTTP server, called by requests.


@check
def requests_reads_a_rejection_as_json(p: Peers) -> Result:
    answer = requests.get(f"http://{p.ours.web}/work?ms=3000", timeout=10)
    return (answer.status_code, answer.json()["status"]) == (504, 504), answer.text


@check
def requests_waits_for_retry_after(p: Peers) -> Result:
    url = f"http://{p.ours.web}/work"
    began = time.monotonic()
    with during(*[lambda: requests.get(url, {"ms": 500}, timeout=10)] * 2):
        answer = session().get(url, timeout=10)
    seconds = time.monotonic() - began
    return answer.status_code == 200 and 1 <= seconds < 3, f"{answer.status_code} after {seconds:.2f} s"


@check
def requests_gets_a_replay(p: Peers) -> Result:
    url, key = f"http://{p.ours.web}/work", {"idempotency-key": '"replay"'}
    first, second = [requests.post(url, headers=key, timeout=10) for _ in range(2)]
    is_marked = second.headers.get("idempotency-replayed") == "true"
    return is_marked and first.content == second.content, f"{first.text}, then {second.text}"


@check
def requests_gets_the_result_of_a_slow_request_in_time(p: Peers) -> Result:
    retries = session(status_forcelist=[409, 504], allowed_methods=None)
    began = time.monotonic()
    answer = retries.post(f"http://{p.ours.web}/work?ms=2500", headers={"idempotency-key": '"in-flight"'}, timeout=40)
    seconds = time.monotonic() - began
    return answer.status_code == 200 and seconds < 6, f"{answer.status_code} after {seconds:.2f} s"


@check
def half_open_circuit_has_a_short_retry_after(p: Peers) -> Result:
    url = f"http://{p.ours.web}/circuit"
    for _ in range(2):
        requests.get(url, {"fails": "true"}, timeout=10)
    time.sleep(0.7)
    with during(*[lambda: requests.get(url, {"ms": 500}, timeout=10)] * 5):
        answer = requests.get(url, timeout=10)
    hint = int(answer.headers.get("retry-after", 0))
    return answer.status_code == 503 and hint <= 2, f"{answer.status_code}, retry-after {hint} s"


# Our clients, calling grpcio, Python's own server, and nginx.


@check
def our_client_retries_a_grpcio_service(p: Peers) -> Result:
    result, seconds = with_our_rpc_client(p, {"name": "retries", "failures": 2})
    return '"call": 3' in result, f"{result} after {seconds:.2f} s"


@check
def our_client_waits_for_the_pushback_of_grpcio(p: Peers) -> Result:
    result, seconds = with_our_rpc_client(p, {"name": "pushback", "failures": 1, "pushback_ms": 300})
    return '"call": 2' in result and 0.3 <= seconds < 2, f"{result} after {seconds:.2f} s"


@check
def grpcio_gets_the_deadline_of_our_client(p: Peers) -> Result:
    result, _ = with_our_rpc_client(p, {"name": "deadline"}, deadline_ms=500)
    return 100 < json.loads(result)["left_ms"] <= 500, result


@check
def our_client_waits_for_retry_after(p: Peers) -> Result:
    seen = with_our_client(p, f"{p.web}/busy")
    (result,), seconds = seen["results"], seen["seconds"]
    return result == "200" and 1 <= seconds < 4, f"{result} after {seconds:.2f} s"


@check
def connections_closed_by_nginx_fail_no_call(p: Peers) -> Result:
    runs = [("/few", "GET", 0), ("/few", "POST", 0), ("/idle", "GET", 40), ("/idle", "POST", 40)]
    failed = []
    for path, method, pause in runs:
        seen = with_our_client(p, *[p.nginx.url + path] * 60, method=method, pause_ms=pause)
        failed += [result for result in seen["results"] if result != "200"]
    served = p.nginx.served("/few") + p.nginx.served("/idle")
    return not failed and served == 240, f"{served} of 240 served, failed: {failed}"


@check
def rate_limit_of_nginx_does_not_open_the_circuit(p: Peers) -> Result:
    *limited, other = with_our_client(p, *[f"{p.nginx.url}/limited"] * 30, f"{p.nginx.url}/")["results"]
    return (set(limited), other) == ({"429"}, "200"), f"{set(limited)}, then {other} for another path"


# Traces, with OpenTelemetry in the services before and behind ours.


@check
def spans_behind_our_service_have_the_right_parent(p: Peers) -> Result:
    peers.served_spans()
    with peers.TRACER.start_as_current_span("caller") as caller:
        fields: dict[str, str] = {}
        propagate.inject(fields)
        with_our_client(p, p.web, p.web, fields=fields)
    parents = {name(span.parent) for span in peers.served_spans(2)}
    caller_name = name(caller.get_span_context())
    return parents == {caller_name}, f"the caller is {caller_name}, the parents behind our service are {parents}"


def name(span: SpanContext | None) -> str:
    """Returns the ids of the trace and the span, shortened."""
    return f"{span.trace_id >> 96:08x}..{span.span_id >> 32:08x}" if span else "none"


@check
def our_service_does_not_change_the_number_of_spans(p: Peers) -> Result:
    peers.served_spans()
    for _ in range(5):
        requests.get(p.web, timeout=10)
    without = len(peers.served_spans(5))
    with_our_client(p, *[p.web] * 5)
    behind = len(peers.served_spans(5))
    return (without, behind) == (5, 5), f"{without} spans without our service, {behind} with it"


@check
def opentelemetry_0_31_continues_a_new_trace(p: Peers) -> Result:
    url = f"http://{p.ours.web}/older-tracer"
    (new,) = with_our_client(p, url)["results"]
    # This tracer discards the random flag of a caller, which our service must pass on.
    (random,) = with_our_client(p, url, fields={"traceparent": f"00-{'a1' * 16}-{'b2' * 8}-03"})["results"]
    return (new, random) == ("200", "400"), f"{new} for a new trace, {random} for the flags 03"


def main() -> None:
    _, program = sys.argv
    # requests and grpcio would send even loopback calls to the proxy of `http_proxy`.
    os.environ.update(no_proxy="127.0.0.1", no_grpc_proxy="127.0.0.1")
    # Exits through the `with` blocks, which stop every process.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit("terminated"))
    failed = 0
    with ExitStack() as stack:
        enter = stack.enter_context
        p = Peers(enter(peers.ours(program)), enter(peers.web()), enter(peers.rpc()), enter(peers.nginx()))
        for run in CHECKS:
            try:
                passes, seen = run(p)
            except Exception as error:  # noqa: BLE001 (the other checks still run)
                passes, seen = False, repr(error)
            failed += not passes
            print(f"{'ok' if passes else 'FAILED':6} {run.__name__.replace('_', ' ')}: {seen}", flush=True)
    if failed:
        sys.exit(f"{failed} of {len(CHECKS)} checks failed")


if __name__ == "__main__":
    main()
