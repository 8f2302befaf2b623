#!/usr/bin/env python3
"""Prints the licences and notices of everything that is linked into `carillon`.

Fails if a linked package has no licence text. Run from the top of the checkout.
"""

import json
import re
import subprocess
import sys
from collections.abc import Iterator
from html.parser import HTMLParser
from pathlib import Path
from typing import Any

# A package and one of its licence texts.
Notice = tuple[str, str]

LICENCE_FILE = re.compile(r"(licen[cs]e|unlicense|copying|copyright|notice)", re.IGNORECASE)
NOT_LINKED = {"tests", "examples", "benches"}

# The C and C++ libraries in crates, with the texts of the licences that we use them under.
BUNDLED = {
    "librocksdb-sys": ("RocksDB", ["rocksdb/LICENSE.Apache", "rocksdb/LICENSE.leveldb"]),
    "lz4-sys": ("LZ4", ["liblz4/lib/LICENSE"]),
    "libmimalloc-sys": ("mimalloc", ["mimalloc/LICENSE"]),
    "ring": ("BoringSSL", ["LICENSE-BoringSSL", "third_party/fiat/LICENSE"]),
}
# Sources of RocksDB that come from other projects, and have their notices in their first comments.
ROCKSDB_PARTS = ["util/xxhash.h", "utilities/transactions/lock/range/range_tree/lib/locktree/locktree.cc"]

# These crates are published without a licence file. They get the standard text of a licence that they declare.
STANDARD_TEXT = {
    "Apache-2.0": "age age-core fluent-langneg intl_pluralrules io_tee librocksdb-sys openraft openraft-rt "
    "openraft-rt-tokio rumqttc rumqttd",
    "MIT": "bech32 cookie-factory libmimalloc-sys mimalloc tonic-prost",
}
# Has types only, so nothing of it is in the bundle.
NPM_NOT_BUNDLED = {"openapi-typescript-helpers"}


class PlainText(HTMLParser):
    """Collects the text of a page."""

    def __init__(self) -> None:
        super().__init__()
        self.text = ""

    def handle_data(self, data: str) -> None:
        self.text += data


def run(*command: str) -> str:
    return subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True).stdout


def read(path: Path) -> str:
    text = path.read_text(encoding="utf-8", errors="replace").strip() if path.is_file() else ""
    if not text:
        sys.exit(f"notices: {path} is missing or empty: find that licence text, and name it in deploy/notices.py")
    return text


def linked_crates() -> list[dict[str, Any]]:
    """Without our own crates, and without what only runs during the build."""
    tree = run("cargo", "tree", "--locked", "-p", "carillon", "-e", "normal,no-proc-macro", "--prefix", "none")
    linked = {tuple(line.split()[:2]) for line in tree.splitlines()}
    packages = json.loads(run("cargo", "metadata", "--locked", "--format-version", "1"))["packages"]
    return [crate for crate in packages if crate["source"] and (crate["name"], f"v{crate['version']}") in linked]


def standard_text(crate: dict[str, Any], rust_docs: Path) -> str:
    for licence, names in STANDARD_TEXT.items():
        if crate["name"] in names.split() and licence in re.split(r" OR |/", crate["license"] or ""):
            authors = ", ".join(re.sub(r" *<.*>", "", author) for author in crate["authors"])
            holders = authors or f"the authors of {crate['name']}"
            return read(rust_docs / f"licenses/{licence}.txt").replace("<year> <copyright holders>", holders)
    sys.exit(f"notices: the crate {crate['name']} has no licence text: check it, and add it to STANDARD_TEXT")


def of_crate(crate: dict[str, Any], rust_docs: Path) -> Iterator[Notice]:
    name, root = crate["name"], Path(crate["manifest_path"]).parent
    title = f"{name} {crate['version']} ({crate['license']})"
    if crate["links"] and name not in BUNDLED:
        sys.exit(f"notices: the crate {name} links a native library: add its licence texts to BUNDLED")
    files = [
        file
        for file in sorted(root.glob("*") if name in BUNDLED else root.rglob("*"))
        if file.is_file() and LICENCE_FILE.match(file.name) and not NOT_LINKED & set(file.relative_to(root).parts)
    ]
    yield from ((title, read(file)) for file in files)
    if not any(file.parent == root and not file.name.upper().startswith("NOTICE") for file in files):
        yield title, standard_text(crate, rust_docs)
    if name in BUNDLED:
        library, paths = BUNDLED[name]
        yield from ((f"{library}, in {name} {crate['version']}", read(root / path)) for path in paths)
    if name == "librocksdb-sys":
        for path in ROCKSDB_PARTS:
            comments = re.findall(r"/\*.*?\*/", read(root / "rocksdb" / path), re.DOTALL)
            yield f"{path} of RocksDB", next(comment for comment in comments if "Copyright" in comment)


def of_standard_library(rust_docs: Path) -> Iterator[Notice]:
    page = PlainText()
    page.feed(read(rust_docs / "COPYRIGHT-library.html"))
    yield "The Rust standard library", re.sub(r"\n\s*\n", "\n\n", page.text).strip()
    for licence in "Apache-2.0", "Unicode-3.0":
        yield "The Rust standard library", read(rust_docs / f"licenses/{licence}.txt")


def of_data() -> Iterator[Notice]:
    """The tables in crates/fabric-core/src/profile/ derive from the CLDR."""
    yield "Unicode CLDR (names of languages and time zones)", read(Path("crates/fabric-core/src/profile/LICENSE-CLDR"))


def of_console() -> Iterator[Notice]:
    """The console's build appends the licence of each library to its script."""
    texts = dict(re.findall(r"/\*! (\S+ \S+)\n\n(.+?)\n\*/", read(Path("console/dist/console.js")), re.DOTALL))
    for path, package in json.loads(read(Path("console/package-lock.json")))["packages"].items():
        name = path.rpartition("node_modules/")[2]
        if name and not package.get("dev") and name not in NPM_NOT_BUNDLED:
            title = f"{name} {package['version']}"
            if title not in texts:
                sys.exit(f"notices: console/dist has no licence text of {title}: add it in console/vite.config.ts")
            yield f"{title} (npm)", texts[title]


def main() -> None:
    rust_docs = Path(run("rustc", "--print", "sysroot").strip(), "share/doc/rust")
    notices = [notice for crate in linked_crates() for notice in of_crate(crate, rust_docs)]
    titles_of: dict[str, set[str]] = {}
    for title, text in sorted([*notices, *of_standard_library(rust_docs), *of_data(), *of_console()]):
        titles_of.setdefault(text, set()).add(title)
    print("Carillon contains the following software. Each text applies to the packages that are listed above it.")
    for text, titles in titles_of.items():
        print("", "=" * 100, *(f"Package: {title}" for title in sorted(titles)), "", text, sep="\n")


if __name__ == "__main__":
    main()
