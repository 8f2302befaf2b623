#!/usr/bin/env bash
# Prints the fenced `sh` blocks of a page as one script: scripts/as-printed.sh PAGE [NEXT].
# The blocks of the section "Try it" of the page NEXT follow them.
# The script ends at the first command that fails, with the line of its block, and ends what it has left running.
set -euo pipefail
cat <<'END'
set -Eeuo pipefail
trap 'kill $(jobs -p) 2>/dev/null || true; wait' EXIT
trap 'printf "the block at %s failed: %s\n" "$line" "$BASH_COMMAND" >&2' ERR
END
awk '
  /^## /    { section = $0 }
  NR > FNR && section != "## Try it" { next }
  /^```sh$/ { inside = 1; printf "line=%s:%d\necho \"--- $line\"\n", FILENAME, FNR + 1; next }
  /^```/    { inside = 0; next }
  inside    { print }
' "$@"
