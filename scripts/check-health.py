#!/usr/bin/env python3
"""Every task, thread and outbound connection of the server declares how its failure becomes known.

usage: scripts/check-health.py

See "How to add a background activity or an outbound connection" in docs/internals/extending.md.
"""

import re
import sys
from collections.abc import Iterator
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
# Everything else is server code, so a new crate is checked without being listed.
NOT_SERVER = ("node/src/cli/", "chaos-tests/", "load-test/", "crates/health/")
# The most lines between a comment and the last call that it covers.
REACH = 20

TESTS = re.compile(r"^#\[cfg\(test\)\]\n[^;{]*\{\n.*?^\}", re.M | re.S)
TOKEN = re.compile(
    r"""
      //\ Health(?:\ \((?P<count>\d+)\ tasks\))?:\ (?P<claim>.*)
    | //.*
    | (?P<call>
          (?:\b(?:tokio|task|thread)::|(?<!\bself)\.|(?<![\w:.])(?<!fn\ ))spawn(?:_on|_local|_scoped)?\(
          (?!\s*(?:::)?health::task\()
        | Stream::connect\w*\( | \.connect_(?:lazy|with)\w*\( | (?<!\bself)\.connect\(\) | endpoint\s*\.connect\(
        | TcpSocket::new | Client::builder\( | https::(?:client|trusting)\(
      )
    """,
    re.X,
)
CLAIMS = (
    "reported as `Kind::",
    "the caller gets the outcome",
    "serves one inbound connection",
    "waits for one event and cannot fail",
)
KIND = re.compile(r"\bKind::(\w+)")


def faults(source: str, kinds: set[str]) -> Iterator[tuple[int, str]]:
    """Yields the line and the description of each undeclared call and each invalid comment."""
    left, claimed_at = 0, 0
    for token in TOKEN.finditer(source):
        line = source.count("\n", 0, token.start()) + 1
        if claim := token["claim"]:
            left, claimed_at = int(token["count"] or 1), line
            if not claim.startswith(CLAIMS) or not kinds.issuperset(KIND.findall(claim)):
                yield line, "this is not one of the allowed comments, or names no kind of crates/health/src/catalog.rs"
        elif token["call"]:
            left -= 1
            if left < 0 or line > claimed_at + REACH:
                yield line, f"`{token['call']}` needs `health::task` or a `// Health:` comment"


def check_examples() -> None:
    """Guards against a pattern that no longer finds anything."""
    for source, expected in {
        "tokio::spawn(a); tasks.spawn(b); spawn(c); TcpStream::connect(d)": 4,
        'tokio::spawn(\n health::task("a", a)); fn spawn() {} // tokio::spawn(b)': 0,
        "// Health: reported as `Kind::Link`.\ntokio::spawn(a);\ntokio::spawn(b);": 1,
        "// Health: reported as `Kind::Other`.\ntokio::spawn(a);": 1,
        "// Health: fine.\ntokio::spawn(a);": 1,
    }.items():
        if len(list(faults(source, {"Link"}))) != expected:
            sys.exit(f"health: the check misjudges {source!r}")


def sources() -> Iterator[tuple[str, str]]:
    """Yields the path and text of each server file, with its tests blanked."""
    for file in sorted([*ROOT.glob("*/src/**/*.rs"), *ROOT.glob("crates/*/src/**/*.rs")]):
        path = file.relative_to(ROOT).as_posix()
        if not path.startswith(NOT_SERVER) and not re.search(r"tests(/|\.rs)", path):
            yield path, TESTS.sub(lambda tests: "\n" * tests[0].count("\n"), file.read_text())


def main() -> None:
    check_examples()
    kinds = set(re.findall(r"^    (\w+) \{$", (ROOT / "crates/health/src/catalog.rs").read_text(), re.M))
    unused = set(kinds)
    found: list[str] = []
    for path, source in sources():
        found += [f"{path}:{line}: {fault}" for line, fault in faults(source, kinds)]
        unused -= set(KIND.findall(re.sub(r"//.*", "", source)))
    found += [f"crates/health/src/catalog.rs: nothing reports as Kind::{kind}" for kind in sorted(unused)]
    if found:
        sys.exit("\n".join([*found, "health: see docs/internals/extending.md"]))


if __name__ == "__main__":
    main()
