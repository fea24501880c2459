# No subprocess of a command outlives the timeout of its job.
# Output:
# 2 started, 0 left

holdfast queue add "$QUEUE" >/dev/null
for _ in 1 2; do holdfast job add "$QUEUE" convert '{}' --timeout 1s --max-attempts 1 >/dev/null; done
holdfast work "$QUEUE" --concurrency 2 -- sh -c 'sleep 60 & echo $! >>pids; wait' 2>worker.log &
trap "kill $!" EXIT
for _ in $(seq 300); do [ "$(grep -c 'stopped:' worker.log)" = 2 ] && break; sleep 0.1; done
left=0
for pid in $(cat pids); do if kill "$pid" 2>/dev/null; then left=$((left + 1)); fi; done
echo "$(grep -c . pids) started, $left left"
