#!/usr/bin/env bash
# Tries the board and the alert rules on a running cluster with a real Prometheus, which scrapes over TLS with a token.
#
#   [CARILLON=BINARY] deploy/check-monitoring.sh
#
# Every query of the board must have an answer, and every series that a rule names must exist. Then nodes are killed, and
# alerts must fire. Needs the Debian packages prometheus, mosquitto-clients, curl and jq.
set -euo pipefail
cd "$(dirname "$0")/.."

limit_s=120   # for anything to come true, on a busy machine

say()  { printf 'monitoring: %s\n' "$*"; }
fail() { say "$*" >&2; exit 1; }

for tool in prometheus promtool mosquitto_sub mosquitto_pub curl jq; do
  command -v $tool >/dev/null || fail "$tool is not installed: run scripts/setup.sh"
done

dir=$(mktemp -d "${TMPDIR:-/tmp}/carillon-monitoring.XXXXXX")
cluster=$dir/cluster
started=()

clean_up() {
  [ ${#started[@]} -eq 0 ] || kill "${started[@]}" 2>/dev/null || true
  # Nothing of them is needed, and without a majority they would take long to stop.
  [ ! -f "$cluster/cluster.json" ] || kill_nodes 1 2 3 4
  wait
  rm -rf "$dir"
}
trap clean_up EXIT
trap 'exit 130' INT TERM

node() { jq -r ".nodes[] | select(.id == $1) | .$2" "$cluster/cluster.json"; }

kill_nodes() {
  local id pid
  for id; do
    pid=$(node "$id" pid)
    if grep -qaF "$cluster/node-$id/" "/proc/$pid/cmdline" 2>/dev/null; then kill -KILL "$pid"; fi
  done
}

# eventually WHAT COMMAND...
eventually() {
  local what=$1 deadline=$((SECONDS + limit_s)); shift
  until "$@"; do
    [ "$SECONDS" -lt "$deadline" ] || fail "not within $limit_s s: $what"
    sleep 0.2
  done
}

# ---- Prometheus --------------------------------------------------------------------------------------------------

listens() { prometheus_at=$(sed -n 's/.*msg="Listening on" address=\([^ ]*\).*/\1/p' "$dir/prometheus.log"); [ -n "$prometheus_at" ]; }
is_ready() { curl -sf -o /dev/null "http://$prometheus_at/-/ready"; }

# Without targets so far: the nodes are told its address.
start_prometheus() {
  : >"$dir/prometheus.yml" >"$dir/prometheus.log"
  prometheus --config.file="$dir/prometheus.yml" --storage.tsdb.path="$dir/tsdb" --web.listen-address=127.0.0.1:0 \
    --web.enable-lifecycle 2>>"$dir/prometheus.log" &
  started+=($!)
  eventually "Prometheus listens" listens
  eventually "Prometheus is ready" is_ready
}

# The files as they are shipped, with these nodes and less patience.
scrape_cluster() {
  local targets
  targets=$(jq -c '[.nodes[].http]' "$cluster/cluster.json")
  sed -e "s/targets: .*/targets: $targets/" -e 's/_interval: .*/_interval: 1s/' deploy/prometheus/prometheus.yml >"$dir/prometheus.yml"
  sed 's/ for: .*/ for: 2s/' deploy/prometheus/carillon.rules.yml >"$dir/carillon.rules.yml"
  cp "$cluster/certs/ca.pem" "$dir/carillon-ca.pem"
  curl -sS --fail-with-body -X POST "http://$prometheus_at/-/reload"
}

# answer QUERY: its samples that are numbers.
answer() {
  local reply
  reply=$(curl -sS "http://$prometheus_at/api/v1/query" --data-urlencode "query=$1")
  jq -ce 'select(.status == "success") | [.data.result[] | select(.value[1] != "NaN")]' <<<"$reply" || fail "$1: $reply"
}

has_answer() { local samples; samples=$(answer "$1") || exit 1; [ "$samples" != '[]' ]; }
holds() { eventually "an answer to $1" has_answer "$1"; }

# ---- the cluster and its traffic ---------------------------------------------------------------------------------

# Spans and webhooks go to a path of Prometheus that takes neither: their failures are series too.
start_cluster() {
  head -c 24 /dev/urandom | base64 >"$dir/carillon-metrics.token"
  CARILLON_HTTP__TOKEN_FILE=$dir/carillon-metrics.token \
    CARILLON_HTTP__TLS_CERT=$cluster/node-1/certs/node.pem CARILLON_HTTP__TLS_KEY=$cluster/node-1/certs/node.key \
    CARILLON_TRACES__ENDPOINT=http://$prometheus_at/nothing CARILLON_TRACES__SAMPLE=1 \
    scripts/cluster.sh up --dir "$cluster" --control 3 --edges 1 --anonymous >/dev/null
  binary=$(readlink "/proc/$(node 1 pid)/exe")
}

carillon() { CARILLON_API=$(node 4 api) CARILLON_CA=$cluster/certs/ca.pem CARILLON_TOKEN=@$cluster/admin.token "$binary" "$@"; }

traffic() {
  local mqtt mqtts
  mqtt=$(node 4 mqtt) mqtts=$(node 4 mqtts)
  trap exit TERM
  while sleep 0.3; do
    carillon push --to all --topic news --qos 1 --payload hello --wake
    mosquitto_pub -L "mqtt://$mqtt/news" -q 1 -m hello
    mosquitto_pub -L "mqtt://default:wrong@$mqtt/news" -m refused || true
    mosquitto_pub -L "mqtt://$mqtts/news" -m 'no TLS' || true
  done
}

# The node refuses to call a loopback endpoint, and counts that attempt. The key is the base point of P-256.
set_wake_address() {
  local key=BGsX0fLhLEJH-Lzm5WOkQPJ3A32BLeszoPShOUXYmMKWT-NC4v4af5uO5-tKfA-eFivOM1drMV7Oy7ZAaDe_UfU
  jq -n --arg endpoint "https://localhost:${prometheus_at##*:}/nothing" --arg key "$key" \
    '{endpoint: $endpoint, keys: {p256dh: $key, auth: "AAAAAAAAAAAAAAAAAAAAAA"}}' >"$dir/subscription.json"
  carillon wake set webpush --subject mailto:ops@example.com >/dev/null
  carillon terminal address offline --webpush "$dir/subscription.json" >/dev/null
}

start_traffic() {
  local id
  carillon terminal register offline >/dev/null
  set_wake_address
  carillon webhook set "http://$prometheus_at/nothing" >"$dir/webhook" 2>&1 || fail "$(cat "$dir/webhook")"
  carillon webhook set --events "http://$prometheus_at/nothing" >"$dir/webhook" 2>&1 || fail "$(cat "$dir/webhook")"
  carillon webhook set --fallback "http://$prometheus_at/nothing" >"$dir/webhook" 2>&1 || fail "$(cat "$dir/webhook")"
  carillon fallback set --budget 1000 --per 1h >/dev/null
  for id in 1 4; do
    mosquitto_sub -L "mqtt://$(node $id mqtt)/news" -c -i "tv-$id" -q 1 >/dev/null 2>&1 &
    started+=($!)
  done
  (set +e; traffic) >/dev/null 2>&1 &
  started+=($!)
}

# ---- checks ------------------------------------------------------------------------------------------------------

check_rule_tests() {
  local alert
  while read -r alert; do
    grep -q "alertname=\"$alert\", alertstate=\"firing\"" deploy/prometheus/carillon.test.yml || fail "$alert has no test"
  done < <(sed -n 's/.*- alert: //p' deploy/prometheus/carillon.rules.yml)
  promtool test rules deploy/prometheus/carillon.test.yml >"$dir/promtool.log" 2>&1 || fail "$(cat "$dir/promtool.log")"
  say "every alert passes its test"
}

check_page() {
  curl -sSf --cacert "$cluster/certs/ca.pem" -H "authorization: Bearer $(cat "$dir/carillon-metrics.token")" \
    "https://$(node "$1" http)/metrics" >"$dir/page"
  # Status 3 is advice on names, and released names stay.
  promtool check metrics <"$dir/page" >"$dir/promtool.log" 2>&1 || [ $? -eq 3 ] || fail "$(cat "$dir/promtool.log")"
}

check_board() {
  local query queries
  # shellcheck disable=SC2016  # Grafana's variables
  mapfile -t queries < <(jq -r '.panels[].targets[]?.expr' deploy/grafana/carillon.json \
    | sed -e 's/\$cluster/production/g' -e 's/\$__rate_interval/1m/g')
  [ ${#queries[@]} -gt 0 ] || fail "the board has no queries"
  for query in "${queries[@]}"; do holds "$query"; done
  say "all ${#queries[@]} queries of the dashboard return data"
}

rules() { curl -sSf "http://$prometheus_at/api/v1/rules" | jq -r "[.data.groups[].rules[]] | $1"; }
rules_ran() { [ "$(rules 'length > 0 and all(.health == "ok")')" = true ]; }

# An alert is empty while all is well, so what it reads is looked for. Labels that name a trouble are left out.
check_rules() {
  local series
  eventually "every rule is evaluated without an error" rules_ran
  while read -r series; do holds "$series"; done < <(rules '.[].query' \
    | grep -oE '\b(carillon_\w+|process_\w+|up)\b(\{\w+="[^"]*"\})?' | sort -u)
  say "all $(rules length) alert rules run, on series that exist"
}

fires() { holds "ALERTS{alertname=\"$1\", alertstate=\"firing\"${2:+, $2}}"; say "$1 fires"; }

check_alerts() {
  local leader id followers=()
  holds 'absent(ALERTS{severity="critical", alertname!="CarillonDiskNearlyFull", code!~".*-webhook"}) and on () carillon_raft_is_leader == 1'
  leader=$(carillon cluster status --json | jq -r .leader)
  check_page "$leader"
  fires CarillonHealthWarning 'code="trace-collector"'
  for id in 1 2 3; do [ "$id" = "$leader" ] || followers+=("$id"); done
  kill_nodes "${followers[0]}"
  fires CarillonNodeDown "instance=\"$(node "${followers[0]}" http)\""
  fires CarillonMemberUnreachable "member=\"${followers[0]}\""
  kill_nodes "${followers[1]}"
  fires CarillonNoLeader
  holds 'count(carillon_ready == 0) == 2 and absent(carillon_member_reachable) and absent(carillon_app_bindings)'
  say "without a leader the nodes are scraped, and nothing stays of the last one"
}

start_prometheus
start_cluster
scrape_cluster
start_traffic
check_rule_tests
holds 'sum(up) == 4'
check_board
check_rules
check_alerts
