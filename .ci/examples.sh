# Runs the examples, and the test programs of e2e/processes. Part of .ci/run.
# shellcheck shell=bash disable=SC2154 # .ci/run sets $scratch and $target

step_examples() {
    need curl curl ca-certificates
    step_build
    example client
    example quota
    example download
    curl_server
    curl_gateway
    curl_trace
    example shop
    timeout 60 "$target/debug/mainstay-grpc-example"
    example leader_lock
    example leader_folder
    example three_processes
    example payments --json | tee "$scratch/with.txt"
    example payments --json --without | tee "$scratch/without.txt"
    tail -qn 1 "$scratch/with.txt" "$scratch/without.txt" | python3 .ci/payments.py
    example payments --lose
}

# These programs assert durations in real time, so they need idle cores. The step `real-time` runs them.
timed_programs() {
    step_build
    cargo build "${others[@]}" --bins --tests
    first_in_line program chain
    first_in_line example replicas
    first_in_line example leader_peers
    first_in_line program failover --json
    first_in_line example storm --json --svg "$scratch/storm.svg" | tee "$scratch/storm.txt"
    tail -n 1 "$scratch/storm.txt" | python3 .ci/storm.py
    first_in_line program soak --seconds 5 --json
}

# first_in_line <command>...: raises the command's priority above the background steps of `.ci/run all`. Only root may
# do that. For other users, the command runs at the normal priority.
first_in_line() (
    renice -n -10 -p "$BASHPID" >/dev/null 2>&1 || true
    "$@"
)

example() {
    program "examples/$1" "${@:2}"
}

# program <path in target/debug> <argument>...: fails if the program fails, or if one of its threads panics.
program() {
    local status=0
    echo "--- $1"
    timeout 120 "$target/debug/$1" "${@:2}" 2>"$scratch/errors.txt" || status=$?
    cat "$scratch/errors.txt" >&2
    ! grep -q 'panicked at' "$scratch/errors.txt" && return "$status"
}

# serve <path in target/debug> <argument>...: starts the program, and waits until it prints its address. Sets $address.
serve() {
    local said=$scratch/${1##*/}.txt
    echo "--- $1"
    address=
    "$target/debug/$1" "${@:2}" >"$said" 2>&1 &
    server=$!
    trap 'kill "$server" 2>/dev/null' EXIT
    for _ in $(seq 100); do
        address=$(grep -oE 'http://127\.0\.0\.1:[0-9]+' "$said" | cut -d / -f 3) && break
        kill -0 "$server" 2>/dev/null || break
        sleep 0.1
    done
    cat "$said"
    [ -n "$address" ] || {
        echo "$1 did not print its address" >&2
        return 1
    }
}

stop_server() {
    kill "$server"
    wait "$server" 2>/dev/null || true
    trap - EXIT
}

curl_server() {
    serve examples/axum_server 0
    curl --silent --show-error --fail --max-time 10 "http://$address/"
    # If a handler takes too long, the response is a problem document.
    curl --silent --show-error --include --max-time 10 "http://$address/slow" | tee "$scratch/slow.txt"
    echo
    grep -q '^HTTP/1.1 504' "$scratch/slow.txt"
    grep -q 'application/problem+json' "$scratch/slow.txt"
    tail -n 1 "$scratch/slow.txt" | python3 -m json.tool >"$scratch/problem.json"
    stop_server
}

# One service behind the gateway hangs. The other one still responds. SIGTERM lets a call in flight end.
curl_gateway() {
    local private in_flight
    printf '[reports.timeout]\nlimit = "3s"\n[reports.retry]\nattempts = 1\n' >"$scratch/stacks.toml"
    serve examples/gateway --port 0 --private-port 0 --drain 2 --settings "$scratch/stacks.toml"
    private=$(sed -n 's/^status and metrics on //p' "$scratch/gateway.txt")
    curl_status "http://$address/reports/1" >"$scratch/in_flight.txt" &
    in_flight=$!
    [ "$(curl --silent --max-time 10 --header 'x-forwarded-for: 192.0.2.1' "http://$address/users/7")" = "user /7 for 127.0.0.1" ]
    [ "$(curl_status "http://$address/metrics")" = 404 ]
    [ "$(curl_status "http://$address/status")" = 404 ]
    [ "$(curl_status "http://$private/status/health/ready")" = 200 ]
    curl --silent --fail --max-time 10 "http://$private/metrics" | grep '^mainstay_calls_total.*"reports"' >/dev/null
    kill -TERM "$server"
    until [ "$(curl_status "http://$private/status/health/ready")" != 200 ]; do sleep 0.1; done
    [ "$(curl_status "http://$address/users/7")" = 200 ]
    wait "$in_flight"
    [ "$(cat "$scratch/in_flight.txt")" = 504 ]
    wait "$server"
    trap - EXIT
}

curl_status() {
    curl --silent --max-time 10 --output /dev/null --write-out '%{http_code}' "$1"
}

# Sends a trace to the service, which calls itself.
curl_trace() {
    serve trace_service 0
    curl --silent --show-error --fail --max-time 10 --header 'content-type: application/json' \
        --header 'traceparent: 00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01' \
        --data "[{\"url\": \"http://$address/\", \"arguments\": []}]" \
        --output "$scratch/answer.txt" --write-out '%{http_code}\n' "http://$address/call" |
        tee "$scratch/status.txt"
    grep -qx 200 "$scratch/status.txt"
    stop_server
}
