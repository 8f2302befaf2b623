#!/usr/bin/env bash
# Prints the fenced `sh` blocks of a page as one script: scripts/as-printed.sh PAGE.
# That ends at the first command that fails, with the line of its block, and ends what it has left running.
set -euo pipefail
cat <<'END'
set -Eeuo pipefail
trap 'kill $(jobs -p) 2>/dev/null || true' EXIT
trap 'printf "the block at line %s failed: %s\n" "$line" "$BASH_COMMAND" >&2' ERR
END
awk '
  /^```sh$/ { inside = 1; printf "line=%d\necho \"--- line %d\"\n", NR + 1, NR + 1; next }
  /^```/    { inside = 0; next }
  inside    { print }
' "$1"
