# A job that kills its worker becomes a dead letter, and the job beside it finishes, even if that takes more starts than attempts.
# Slow: 15 s
# Output:
# sound 0
# crash 5
holdfast queue add "$QUEUE" --max-attempts 2 --ack-wait 1s --retry-base 10ms >&2
for id in sound crash; do holdfast job add "$QUEUE" run '{}' --id $id >&2; done
handler='if [ "$JOB_ID" = crash ]; then sleep 0.3; kill -9 "$(cat worker.pid)"; fi; sleep 1'
while :; do
  holdfast work "$QUEUE" --concurrency 2 -- sh -c "$handler" &
  echo $! >worker.pid
  wait $! || true
done >&2 &
for id in sound crash; do
  status=0
  holdfast job wait "$QUEUE" $id --timeout 90s >&2 || status=$?
  echo "$id $status"
done
