# A service manager restarts a worker or a waiting script with the new password once the old one is rejected.
# Since: 0.4.0
# Broken: 0.5.0
# Compat: outages
# Output:
# the worker exited with 1
# the wait exited with 1

await() { for _ in $(seq 300); do grep -qs "$1" "$2" && return; sleep 0.1; done; exit 1; }
echo 'authorization { users: [{user: app, password: old}] }' >nats.conf
holdfast serve --data-dir data --nats-config nats.conf --listen 127.0.0.1:0 --admin-listen 127.0.0.1:0 \
	--raft-listen 127.0.0.1:0 --serf-listen "" --route-listen "" --groups 1 --profile fast --disk-ballast 0 >node.log 2>&1 &
node=$!
trap 'kill -9 $node' EXIT
await '^  clients' node.log
export NATS_URL="$(awk '/^  clients/ { print $2 }' node.log)" NATS_USER=app NATS_PASSWORD=old
holdfast queue add "$QUEUE" >/dev/null
holdfast job add "$QUEUE" first '{}' >/dev/null
timeout 20 holdfast job add "$QUEUE" later '{}' --delay 1h --wait 2>wait.log &
waiting=$!
timeout 20 holdfast work "$QUEUE" -- true 2>worker.log &
worker=$!
await done worker.log
until holdfast job info "$QUEUE" 2 >/dev/null 2>&1; do sleep 0.1; done
echo 'authorization { users: [{user: app, password: new}] }' >nats.conf
kill -HUP $node
wait $worker || echo "the worker exited with $?"
wait $waiting || echo "the wait exited with $?"
