# Each firing of a schedule retries its failed job, whatever the backoff.
# Output:
# attempt 2
holdfast queue add "$QUEUE" --retry-base 1d --retry-max 1d >&2
holdfast schedule add "$QUEUE" sync '@every 1s' >&2
holdfast work "$QUEUE" -- sh -c 'echo "attempt $JOB_ATTEMPT" >>runs; exit 1' >&2 &
until grep -s 'attempt 2' runs; do sleep 0.1; done
kill $!
