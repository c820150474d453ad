#!/usr/bin/env python3
"""Puts faults into the lease protocol, and checks that the tests of `coordination` find them.

A copy of the package gets all faults at once, each behind a switch, so one build is enough. The environment variable
`FAULTS` switches them on.
"""

import json
import os
import re
import shutil
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
TARGET = Path(os.environ.get("CARGO_TARGET_DIR", ROOT / "target")).resolve()
COPY = TARGET / "mutants"

# Added to src/lib.rs.
SWITCH = """
fn fault(name: &str) -> bool {
    static FAULTS: std::sync::LazyLock<String> = std::sync::LazyLock::new(|| std::env::var("FAULTS").unwrap());
    FAULTS.split('+').any(|fault| fault == name)
}
"""

# Each text occurs once in the product's code in src/coordination. The second text replaces it.
EDITS = [
    # replace: an acceptor replaces the active lease of another owner.
    ("|| is_taken", '|| (is_taken && !crate::fault("replace"))'),
    # token: an acceptor accepts any token.
    ("|| !self.admits(token, owner)", '|| (!self.admits(token, owner) && !crate::fault("token"))'),
    # tie: an acceptor accepts its highest token again from another owner.
    # node: two starts of a node are the same owner.
    (
        "last.owner == Some(owner)",
        """(last.owner == Some(owner)
            || crate::fault("tie")
            || crate::fault("node") && last.owner.is_some_and(|last| last.node == owner.node))""",
    ),
    (
        "lease.ballot.owner() != owner",
        """lease.ballot.owner() != owner
            && !(crate::fault("node") && lease.ballot.owner().node == owner.node)""",
    ),
    # own: a candidate takes over a lease of its own earlier attempt.
    (
        "live.ballot.owner() == self.me && is_renewal",
        """(live.ballot.owner() == self.me || crate::fault("node") && live.ballot.owner().node == self.me.node)
            && (is_renewal || crate::fault("own"))""",
    ),
    # release: a release also ends later leases of its owner.
    ("&& lease.ballot <= release.ballot", '&& (lease.ballot <= release.ballot || crate::fault("release"))'),
    # votes: a duplicate reply counts as another vote.
    ("self.0 |= 1 << index;", 'self.0 |= if crate::fault("votes") { self.0.wrapping_add(1) } else { 1 << index };'),
    # late: the time of a lease counts from the last promise, and not from before the first request.
    (
        "self.promise(attempt, promise, high)",
        """{
            let ends = if crate::fault("late") { now.after(self.timing.ttl()) } else { attempt.ends };
            self.promise(Attempt { ends, ..attempt }, promise, high)
        }""",
    ),
    (
        "(now >= attempt.ends)",
        '(now >= attempt.ends && !(crate::fault("late") && matches!(attempt.phase, Phase::Prepare { .. })))',
    ),
    # ballot: the token of a new term is the counter of its ballot.
    (
        "self.token(high)",
        """(match self.held {
            None if crate::fault("ballot") => FencingToken::from_number(attempt.ballot.counter),
            _ => self.token(high),
        })""",
    ),
]

# For each test, the invariant that it must report with these faults. A test that passes with one fault shows that the
# other one matters too.
PASSES = "passes"
RESULTS = {
    "scripted_tests::candidate_cannot_replace_an_active_lease": {"replace": "I1"},
    "scripted_tests::late_promises_elect_only_one_holder": {"replace+late": "I1", "replace": PASSES, "late": PASSES},
    "scripted_tests::stale_accept_does_not_count_as_own_lease": {"replace+own": "I1", "replace": PASSES, "own": PASSES},
    "scripted_tests::stale_accept_of_earlier_incarnation_is_harmless": {
        "node+token": "I1",
        "node": PASSES,
        "token": PASSES,
    },
    "scripted_tests::terms_of_two_nodes_have_increasing_tokens": {"token": "I2", "tie": "I2", "node": PASSES},
    "scripted_tests::terms_of_one_node_have_increasing_tokens": {"node": "I2"},
    "scripted_tests::tokens_increase_although_ballots_decrease": {
        "ballot+token": "I2",
        "ballot": PASSES,
        "token": PASSES,
    },
    "scripted_tests::duplicate_replies_do_not_elect": {"votes": "I1"},
    "scripted_tests::late_release_does_not_end_a_new_lease": {"release": "I1"},
    "random_tests::one_holder_at_a_time_with_increasing_tokens": {
        "replace": "I1",
        "release": "I1",
        "token": "I2",
        "tie": "I2",
        "node": "I2",
        "ballot+token": "I2",
        "votes": "I4",
        "late": "I8",
    },
    "search_tests::one_attempt_per_proposer_is_safe_in_all_schedules": {
        "replace+late": "I1",
        "token": "I2",
        "tie": "I2",
        "ballot+token": "I2",
        "votes": "I4",
    },
    "search_tests::renewal_is_safe_in_all_schedules": {"replace": "I2", "replace+own": "I2"},
    "search_tests::restarted_node_is_safe_in_all_schedules": {"node": "I1"},
    "search_tests::release_and_rejections_are_safe_in_all_schedules": {"release": "I1"},
}


def replace(path: Path, old: str, new: str) -> None:
    path.write_text(path.read_text(encoding="utf-8").replace(old, new), encoding="utf-8")


def copy_with_faults() -> None:
    shutil.rmtree(COPY, ignore_errors=True)
    shutil.copytree(ROOT, COPY, ignore=shutil.ignore_patterns(".git", "target", TARGET.name))
    sources = [path for path in (COPY / "src/coordination").rglob("*.rs") if "tests" not in path.as_posix()]
    for old, new in EDITS:
        places = [path for path in sources for _ in range(path.read_text(encoding="utf-8").count(old))]
        if len(places) != 1:
            sys.exit(f"src/coordination has `{old}` {len(places)} times, not once: update EDITS in .ci/mutants.py")
        replace(places[0], old, new)
    with open(COPY / "src/lib.rs", "a", encoding="utf-8") as root:
        root.write(SWITCH)


def build() -> str:
    """Returns the path of the test binary."""
    command = ["cargo", "test", "--locked", "--lib", "--no-run", "--message-format=json-render-diagnostics"]
    # Cargo tells the builds of the copy and of the original apart only if they differ in a setting.
    # The ordinary build has 4 codegen units.
    command.append("--config=profile.dev.package.mainstay.codegen-units=1")
    environment = {**os.environ, "CARGO_TARGET_DIR": str(TARGET)}
    built = subprocess.run(command, check=False, cwd=COPY, env=environment, stdout=subprocess.PIPE, text=True)
    if built.returncode:
        sys.exit("the copy with faults does not compile: update EDITS in .ci/mutants.py")
    messages = [json.loads(line) for line in built.stdout.splitlines()]
    return str(next(message["executable"] for message in messages if message.get("executable")))


def result(binary: str, test: str, faults: str) -> str:
    """Returns the invariants that the test reports. A random test reports one for each processor."""
    command = [binary, "--include-ignored", "--exact", f"coordination::{test}"]
    environment = {**os.environ, "FAULTS": faults}
    ran = subprocess.run(command, check=False, cwd=COPY, env=environment, stdout=subprocess.PIPE, text=True)
    if ran.returncode == 0:
        return PASSES if "1 passed" in ran.stdout else "does not exist"
    invariants = re.findall(r"^(?:MAINSTAY_SEED=\d+: )?(I\d)\b", ran.stdout, re.MULTILINE)
    return " ".join(sorted(set(invariants))) or "fails without an invariant"


def main() -> None:
    copy_with_faults()
    binary = build()
    runs = [(test, faults, expected) for test, by_faults in RESULTS.items() for faults, expected in by_faults.items()]
    wrong = 0
    with ThreadPoolExecutor(os.cpu_count()) as pool:
        results = pool.map(lambda run: result(binary, run[0], run[1]), runs)
        for (test, faults, expected), found in zip(runs, results, strict=True):
            is_wrong = expected not in found
            wrong += is_wrong
            print(f"{faults:12} {found:6} {test}" + f" SHOULD BE: {expected}" * is_wrong, flush=True)
    if wrong:
        sys.exit(f"{wrong} of {len(runs)} runs have another result than expected")


if __name__ == "__main__":
    main()
