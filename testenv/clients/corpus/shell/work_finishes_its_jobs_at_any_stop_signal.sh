# A service manager may stop a worker with SIGQUIT, and starts its successor on the same health port at once.
# Output:
# the successor took a job
# the first job was finished
# the successor serves the probes

await() { for _ in $(seq 100); do grep -qs "$1" "$2" && return; sleep 0.1; done; cat "$2" >&2; exit 1; }
holdfast queue add "$QUEUE" >/dev/null
holdfast job add "$QUEUE" long '{}' >/dev/null
holdfast work "$QUEUE" --health-listen 127.0.0.1:0 -- sh -c 'echo started >&2; until [ -e go ]; do sleep 0.1; done' 2>old.log &
old=$! new=
trap 'touch go; kill $old $new 2>/dev/null || true' EXIT
await started old.log
address=$(sed -n 's|.*/livez on http://||p' old.log)
kill -USR1 $old
kill -QUIT $old
await Stopping old.log

holdfast work "$QUEUE" --health-listen "$address" -- true 2>new.log &
new=$!
holdfast job add "$QUEUE" short '{}' >/dev/null
await 'Job 2 .* done' new.log && echo "the successor took a job"
touch go
await 'Job 1 .* done' old.log && echo "the first job was finished"
await "/livez on http://$address" new.log && echo "the successor serves the probes"
