# A runbook redrives an error group by the ID that it was given when the runbook was written.
# Since: 0.4.0
# Broken: 0.5.0
# Output:
# Moved 2 dead letters

holdfast queue add "$QUEUE" >/dev/null
for error in "HTTP 503" "HTTP 502" "no such user"; do holdfast job add "$QUEUE" call "$error" >/dev/null; done
holdfast work "$QUEUE" -- sh -c 'cat >&2; exit 65' 2>/dev/null &
worker=$!
trap 'kill $worker' EXIT
for _ in $(seq 300); do
	[[ $(holdfast queue dead "$QUEUE" --count --json) = *'"total": 3'* ]] && break
	sleep 0.1
done
holdfast queue pause "$QUEUE" >/dev/null
holdfast queue redrive "$QUEUE" --group 42e8b8f63a9b | grep -o 'Moved [0-9]* dead letters'
