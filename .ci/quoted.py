#!/usr/bin/env python3
"""Fails if the figures on a page differ from those that a simulation has printed.

    quoted.py <name> <file with the output>

Each name in SOURCES stands for the output of one command. The steps in steps.sh run these commands.
"""

import csv
import re
import sys
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import NamedTuple

DOCS = Path(__file__).resolve().parent.parent / "docs"
NUMBER = r"\d+(?:,\d{3})*(?:\.\d+)?"


class Quote(NamedTuple):
    page: str
    # The text that the page must have. Line breaks on the page count as spaces.
    text: str
    # The relative difference that is allowed, if the simulation has no fixed seed.
    tolerance: float = 0


def printed(pattern: str, output: str) -> list[re.Match[str]]:
    return list(re.finditer(pattern, output, re.MULTILINE)) or sys.exit(f"the output has no text like {pattern}")


def numbers(pattern: str, output: str) -> list[float]:
    """Returns the numbers in each place where the output has the pattern. A `#` stands for a number."""
    matches = printed(pattern.replace("#", f"({NUMBER})"), output)
    return [float(number) for match in matches for number in match.groups()]


def balancer(output: str) -> Iterator[Quote]:
    page = "measurements/balancing.md"
    fullest, moved = numbers("# keys on the fullest endpoint; # moved", output)
    yield Quote(page, f"with 100,000 keys | {fullest / 10_000:.2f} times the mean")
    yield Quote(page, f"an eleventh endpoint | {moved / 1000:.1f} %")
    [seconds] = numbers("the calls were back after # s", output)
    yield Quote(page, f"refused connections for 60 s | after {seconds:.0f} s")


def breaker(output: str) -> Iterator[Quote]:
    clients, runs, rejected = numbers("# of # runs rejected # calls", output)
    # Each client makes 250 calls.
    share = rejected / (250 * runs)
    yield Quote(
        "decisions/breaker.md",
        f"{clients:.0f} of {runs:,.0f} new clients rejected a call in their first 10 s, {100 * share:.1f} % of all",
    )


def cache(output: str) -> Iterator[Quote]:
    page = "measurements/caching.md"
    shares = numbers("bytes: # of the capacity", output)
    yield Quote(page, f"the allocated bytes are {min(shares):.2f} to {max(shares):.2f} times", tolerance=0.01)
    waits, plain_waits, fetches = numbers("waiting calls: #, without: #; ratio of fetches: #", output)
    yield Quote(
        page,
        f"{100 * waits:.3f} % of the calls wait, against {100 * plain_waits:.2f} % without early refresh, "
        f"for {100 * (fetches - 1):.0f} % more fetches",
    )


def fallback(output: str) -> Iterator[Quote]:
    scenarios, calls, saved = numbers("# situations, # calls, # GETs saved", output)
    yield Quote(
        "measurements/degradation.md",
        f"holds in {scenarios:.0f} generated scenarios with {calls:,.0f} calls; {saved:,.0f} GETs fail without it",
    )


def fixed_order(output: str) -> Iterator[Quote]:
    for row in printed(r"^\| .* % \| \d+ \| \d+ \|$", output):
        yield Quote("decisions/breaker.md", row[0])


def lost_responses(output: str) -> Iterator[Quote]:
    *_, twice = numbers("^charged again +#", output)
    # The payments run concurrently over real sockets, so their order varies.
    yield Quote("measurements/degradation.md", f"about {twice:.0f} if it is retried regardless", tolerance=0.01)


def migrating(output: str) -> Iterator[Quote]:
    for table in printed(r"^\| Client .*\n(\|.*\n)+", output):
        yield Quote("guide/6-outages.md", table[0], tolerance=0.1)


def outages(output: str) -> Iterator[Quote]:
    for match in printed(r"(\d+) successes between outages: (\d+), then (\d+) failures", output):
        yield Quote("decisions/breaker.md", f"| {match[1]} | {match[2]} | {match[3]} |")


def quota(output: str) -> Iterator[Quote]:
    [rejected] = numbers("without the layer: +# responses", output)
    yield Quote("measurements/figures.md", f"about {rejected:,.0f} responses with 429", tolerance=0.02)


def recovery(output: str) -> Iterator[Quote]:
    for report in printed(r"losses in (\d+) of the stories (\d+)\.\.(\d+)\n((?:MAINSTAY_SEED=.*\n)+)", output):
        count, first, end = map(int, report.groups()[:3])
        largest = max(numbers(": # points in ", report[4]))
        yield Quote("measurements/recovery.md", f"| {end - first:,} | {count} | {largest:.0f} points |")


def refunds(output: str) -> Iterator[Quote]:
    calls, successes, requests = numbers("# calls, # successes, # requests", output)
    yield Quote(
        "retry.md",
        f"{100 * successes / calls:.0f} % of the calls succeed, with {requests / calls:.2f} requests for each call",
    )


def register(output: str) -> Iterator[Quote]:
    first, second, third = numbers("without the write-back, # of 2000", output)
    yield Quote("measurements/stores.md", f"{first:.0f}, {second:.0f} and {third:.0f} are not linearizable")


def repair(output: str) -> Iterator[Quote]:
    median, most = numbers("hashes and tags: median #, most #", output)
    yield Quote("measurements/stores.md", f"a median of {median:,.0f} hashes and tags, and at most {most:,.0f}")


def retried_timeouts(output: str) -> Iterator[Quote]:
    """Reads `generated.csv` of the figures, which has the loss of each client in each scenario."""
    default = "mainstay with `Preset::Batch`"
    rows = csv.DictReader(output.splitlines())
    gains = [float(row[default]) - float(row[f"{default}, and no retry after a timeout"]) for row in rows]
    page = "measurements/figures.md"
    yield Quote(page, f"improves {sum(gain > 2 for gain in gains)} scenarios, by up to {max(gains):.0f} points")
    yield Quote(page, f"harms {sum(gain < -2 for gain in gains)} scenarios, by up to {-min(gains):.0f} points")


def routes(output: str) -> Iterator[Quote]:
    for row in printed(r"^\| .* % \|$", output):
        yield Quote("decisions/breaker.md", row[0])


def switch(output: str) -> Iterator[Quote]:
    first, second, both = numbers("# and # users, # in both", output)
    yield Quote("measurements/degradation.md", f"{first:,.0f} and {second:,.0f} users; {both:,.0f} in both")


SOURCES: dict[str, Callable[[str], Iterator[Quote]]] = {
    "balancer": balancer,
    "breaker": breaker,
    "cache": cache,
    "fallback": fallback,
    "fixed-order": fixed_order,
    "lost-responses": lost_responses,
    "migrating": migrating,
    "outages": outages,
    "quota": quota,
    "recovery": recovery,
    "refunds": refunds,
    "register": register,
    "repair": repair,
    "retried-timeouts": retried_timeouts,
    "routes": routes,
    "switch": switch,
}


def is_near(quoted: str, measured: str, tolerance: float) -> bool:
    """Allows the tolerance plus 4 in the last digit, because a share of a small number allows almost nothing."""
    last_digit = 10.0 ** -len(measured.partition(".")[2])
    on_page = float(quoted.replace(",", ""))
    expected = float(measured.replace(",", ""))
    return abs(on_page - expected) <= tolerance * expected + 4 * last_digit


def on_one_line(text: str) -> str:
    return " ".join(text.split())


def is_current(quote: Quote) -> bool:
    page = on_one_line((DOCS / quote.page).read_text(encoding="utf-8"))
    text = on_one_line(quote.text)
    if not quote.tolerance:
        # The text must not begin or end within a longer number.
        return re.search(rf"(?<![\d,.]){re.escape(text)}(?![,.]?\d)", page) is not None
    # The pattern matches the same text with any numbers.
    pattern = f"({NUMBER})".join(map(re.escape, re.split(NUMBER, text)))
    measured = re.findall(NUMBER, text)
    return any(
        all(is_near(*pair, quote.tolerance) for pair in zip(match.groups(), measured, strict=True))
        for match in re.finditer(pattern, page)
    )


def main() -> None:
    match sys.argv[1:]:
        case [name, path] if name in SOURCES:
            quotes = list(SOURCES[name](Path(path).read_text(encoding="utf-8")))
        case _:
            sys.exit(__doc__)
    if stale := [quote for quote in quotes if not is_current(quote)]:
        sys.exit("\n".join(f"a figure is stale; docs/{quote.page} should have:\n{quote.text}" for quote in stale))
    print(f"{name}: the quoted figures are current")


if __name__ == "__main__":
    main()
