#!/usr/bin/env bash
# What looking into a large cluster costs. With TERMINALS=10000 TEXTS=1000 a trial.
#
# Three nodes have TERMINALS registered terminals, one push to all, and a campaign of TEXTS personal ones. The program is
# $CARILLON; the browser is that of `make check-console`.
set -euo pipefail
cd "$(dirname "$0")/.."

terminals=${TERMINALS:-1000000} texts=${TEXTS:-100000}
export CARILLON=${CARILLON:-$PWD/target/release/carillon}

fail() { printf 'bench-looking: %s\n' "$*" >&2; exit 1; }

[ -x "$CARILLON" ] || fail "not built yet: run 'make build'"
[ -d console/node_modules ] || fail "the browser's driver is missing: run 'make check-console'"

dir=$(mktemp -d "${TMPDIR:-/tmp}/carillon-looking.XXXXXX")
trap 'scripts/cluster.sh down --dir "$dir" >/dev/null || true; rm -rf "$dir"' EXIT
trap 'exit 130' INT TERM

# row NAME ARGUMENT...: how long the command takes.
row() {
  local began=${EPOCHREALTIME/[.,]/}
  "$CARILLON" "${@:2}" --timeout 10m >"$dir/answer" 2>"$dir/error" || fail "$1: $(cat "$dir/error")"
  printf '| %s | %d ms |\n' "$1" $(((${EPOCHREALTIME/[.,]/} - began) / 1000))
}

# From asking for the page, with an empty cache, until nothing on it is loading: the median and the most of five.
first_view() {
  (cd console && node --input-type=module - "https://${CARILLON_API%%,*}/" "$dir/admin.token" "$(command -v chromium)") <<'SCRIPT'
import { readFileSync } from 'node:fs';
import { chromium } from '@playwright/test';

const [url, tokenFile, executablePath] = process.argv.slice(2);
const browser = await chromium.launch({ executablePath, args: ['--disable-gpu', '--disable-background-networking'] });
const times = [];
while (times.length < 5) {
  const page = await browser.newPage({ ignoreHTTPSErrors: true });
  await page.addInitScript((token) => localStorage.setItem('carillon.login', JSON.stringify({ token, atMs: Date.now() })), readFileSync(tokenFile, 'utf8').trim());
  await page.goto(url, { waitUntil: 'commit' });
  const isShown = () => document.querySelector('canvas') && !document.querySelector('.loading') && performance.now();
  times.push(Math.round(await (await page.waitForFunction(isShown)).jsonValue()));
  await page.close();
}
await browser.close();
times.sort((one, other) => one - other);
console.log(`| the console's first view, median and most of five | ${times[2]} ms, ${times[4]} ms |`);
SCRIPT
}

scripts/cluster.sh up --dir "$dir" >"$dir/up.log" || fail "the cluster does not start: $(cat "$dir/up.log")"
CARILLON_API=$(jq -r '[.nodes[].api] | join(",")' "$dir/cluster.json")
export CARILLON_API CARILLON_CA=$dir/certs/ca.pem CARILLON_TOKEN=@$dir/admin.token

seq "$terminals" | awk '{ printf "tv-%d fw=1.%d region=%d\n", $1, $1 % 5, $1 * 7 % 16 }' >"$dir/terminals"
seq "$texts" | awk '{ printf "{\"to\": \"terminal:tv-%d\", \"topic\": \"sale\", \"payload\": \"Dear %d\", \"label\": \"campaign=sale\"}\n", $1, $1 }' >"$dir/texts"
"$CARILLON" terminal register --from-file "$dir/terminals" --timeout 10m >/dev/null
broad=$("$CARILLON" push --to all --topic news --payload hello --json | jq .push)

printf '| %d terminals, %d texts | |\n| --- | --- |\n' "$terminals" "$texts"
row 'sending the campaign' push --batch "$dir/texts"
first_view
row 'the newest 50 pushes' pushes --limit 50
row 'all that one terminal was sent' pushes --terminal tv-1 --since 7d --limit 0
row 'the push to all, by tag' explain "$broad"
row "the campaign's status" status --label campaign=sale
row 'reminding who lacks it' push --to pending:campaign=sale --topic sale --payload 'Last day'
row 'recalling it' cancel --label campaign=sale
