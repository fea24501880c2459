# `job add --lines` ends a job at LF or CRLF. A lone CR stays inside its job.
# Output:
# 3
holdfast queue add "$QUEUE" >&2
printf 'one\r\ntwo\nthree\rstill three\n' | holdfast job add "$QUEUE" send --lines >&2
holdfast job ls "$QUEUE" | grep -c '\.send'
