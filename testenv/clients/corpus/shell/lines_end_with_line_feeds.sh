# `job add --lines` ends a job at LF or CRLF, and rejects a line with a lone CR.
# Output:
# rejected
# 2
holdfast queue add "$QUEUE" >&2
printf 'one\r\ntwo\n' | holdfast job add "$QUEUE" send --lines >&2
printf 'three\rfour\n' | holdfast job add "$QUEUE" send --lines >&2 || echo rejected
holdfast job ls "$QUEUE" | grep -c '\.send'
