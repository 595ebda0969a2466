#!/usr/bin/env bash
# Sets up the situation in which an advice is given, and follows it. It leaves the channel's reports from before
# and after in before.json and after.json.
#   situation.sh NAME COMMAND
# Each placeholder of COMMAND is a variable here. AQ is the program, MAIN a cluster, and OTHER a second one.
# shellcheck disable=SC2034
set -euo pipefail
name=$1
command=$2
id=${name//_/-}
export AQUEDUCT_SERVERS=$MAIN
pids=
trap 'kill $pids 2>/dev/null || true' EXIT

aqueduct() { "$AQ" "$@"; }
until_true() { for _ in $(seq 1200); do "$@" >/dev/null 2>&1 && return || sleep 0.05; done; "$@"; }
field() { sed -nE "s/.*\"$1\": ?\"([^\"]*)\".*/\1/p" | head -1; }
# Starts a program that runs until it is stopped, and waits for its first line.
serve() {
    : >ready
    "$AQ" "$@" >ready &
    pids="$pids $!"
    until_true test -s ready
}
stop() {
    # shellcheck disable=SC2086
    kill $pids && wait $pids || true
    pids=
}
ports="--listen 127.0.0.1:0 --peer 127.0.0.1:0 --admin 127.0.0.1:0 --http 127.0.0.1:0"
# shellcheck disable=SC2086
node() { serve node --data-dir "$@" $ports; }
own_cluster() {
    node "$1" --bootstrap
    AQUEDUCT_SERVERS=$(field client_addr <ready)
    PEER_ADDRESS=$(field peer_addr <ready)
}
has_follower() { aqueduct status | grep -q follower; }
two_nodes() {
    own_cluster first
    node second --join "$PEER_ADDRESS"
    until_true has_follower
}
bridge() {
    aqueduct channel create "$CHANNEL" --servers "$OTHER"
    aqueduct bridge add "$BRIDGE" --to "$OTHER" --export "$CHANNEL"
}
host() {
    serve agent --name "$HOST" --pool "$POOL" --listen 127.0.0.1:0
    until_true aqueduct hosts drain "$HOST"
}
is_watched() { aqueduct status -o jsonl | grep -F "$URL"; }
# An archiver prints no line when it is ready.
archiver() {
    "$AQ" "$@" &
    pids="$pids $!"
    until_true is_watched
}
webhook() { aqueduct proxy create "$CHANNEL" hook --webhook "$URL"; PROXY=hook; }
schedule() { aqueduct cron set "$CHANNEL" "$SCHEDULE" "$TIMES"; }
user() { aqueduct user add "$USER" --token-out "$FILE"; }
take_job() { aqueduct pull "$CHANNEL" --name workers --ack manual --lease 10m -o jsonl; }

CHANNEL=$id PROXY=workers ADMIN=team SEQ=2 PATTERN="$id.*" EXPR="n = 1" N=1 SIZE=1KiB
USER=$id MEMBER=$id BRIDGE=$id QUOTA=$id HOST=$id POOL=$id SCHEDULE=nightly TIMES=@daily
DIR=dir NEW=new FILE=file ADDRESS=$OTHER URL=http://127.0.0.1:9/ COMMAND=status OPTIONS=
# What a person would add on this machine, such as free ports.
extra=
# What runs the command: aqueduct, or serve or archiver for one that does not end.
runner=aqueduct

aqueduct channel create "$CHANNEL"
aqueduct admin create "$CHANNEL" "$ADMIN"
aqueduct proxy create "$CHANNEL" workers --admin "$ADMIN"
aqueduct pub "$CHANNEL" --count 5 --field n=1 --quiet

case $name in
admin_resume) aqueduct admin suspend "$CHANNEL" "$ADMIN" ;;
agent) runner=serve extra="--name $HOST --listen 127.0.0.1:0" ;;
archive_forget) URL=file://$PWD/archive; archiver archive run "$URL"; stop ;;
archive_once) URL=file://$PWD/archive ;;
archive_run) URL=file://$PWD/archive runner=archiver ;;
bridge_add) aqueduct channel create "$CHANNEL" --servers "$OTHER"; OPTIONS="--export $CHANNEL" ;;
bridge_resume) bridge; aqueduct bridge pause "$BRIDGE" ;;
bridge_set) bridge; OPTIONS="--rate 100" ;;
bridge_set_token) bridge; aqueduct clusters add "$MEMBER" --publish "$CHANNEL" --servers "$OTHER" -o jsonl | field token >"$FILE" ;;
bridge_*) bridge ;;
channel_create) CHANNEL=$id-new ;;
cluster_finish_upgrade) ;;
cluster_remove) two_nodes; ID=2 ;;
cluster_transfer) two_nodes ;;
clusters_add) ;;
clusters_*) aqueduct clusters add "$MEMBER"; OPTIONS="--publish $CHANNEL" ;;
cron_resume) schedule; aqueduct cron pause "$CHANNEL" "$SCHEDULE" ;;
cron_pause | cron_run) schedule ;;
dead_*) aqueduct jobs give-up "$CHANNEL" workers 1; SEQ=1 ;;
# tests/demo.rs runs it.
demo) extra=--help ;;
explain_id) aqueduct pub "$CHANNEL" x --id A-17; ID=A-17 ;;
filter_of_suppliers) ADMIN=default ;;
hosts_forget) host; stop ;;
hosts_resume) host ;;
jobs_restart | jobs_retry) take_job; SEQ=1 ;;
jobs_start) aqueduct pub "$CHANNEL" x --start-time +1h; SEQ=6 ;;
keep_forever) aqueduct qos set "$CHANNEL" retention=7d --yes ;;
limit_age) aqueduct qos set "$CHANNEL" retention=3650d --yes; LIMIT=retention=7d ;;
node_bootstrap) runner=serve extra=$ports ;;
node_join) own_cluster first; runner=serve extra=$ports ;;
proxy_create) PROXY=another ;;
proxy_resume) aqueduct proxy suspend "$CHANNEL" workers ;;
qos_set) OPTIONS=ack_wait=1m ;;
quota_rm) aqueduct quota set "$QUOTA" --channels "$PATTERN" ;;
recover*) own_cluster "$DIR"; stop; extra=--yes-data-may-be-lost ;;
restore_from_stdin) aqueduct backup - >"$FILE" ;;
subjects_ls) aqueduct qos set "$CHANNEL" keep_last=true ;;
touch) TOKEN=$(take_job | field token) ;;
unprotect) aqueduct qos set "$CHANNEL" loss_protection=true; PROTECTION=loss_protection ;;
user_add) ;;
user_key_rm) user; ID=$(aqueduct user key add "$USER" -o jsonl | field access_key_id) ;;
user_rotate_to_file) user; FILE=rotated ;;
user_* | whoami_with) user; OPTIONS="--append $CHANNEL" ;;
webhook_*) webhook ;;
esac

# At a terminal, these ask.
case $1 in
admin_subscribe | filter_of_admin | limit_age | limit_history_* | proxy_seek) extra=--yes ;;
esac

report() { aqueduct channel show "$id" --servers "$MAIN" -o json; }
report >before.json
line=$(sed -E 's/[A-Z][A-Z_]*/"${&}"/g; s/"(\$\{OPTIONS\})"/\1/' <<<"$command")
eval "$runner $line $extra"
report >after.json || true
