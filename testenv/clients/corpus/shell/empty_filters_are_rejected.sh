# An unset variable in a filter is an error.
# Output:
# holdfast: --tenant: is empty; give a value, or leave the flag out
# holdfast: --filter is empty; give a value, or leave it out
# holdfast: --consumer is empty; give a value, or leave it out

set +o pipefail
holdfast queue add "$QUEUE" >/dev/null
holdfast job cancel "$QUEUE" --all --tenant "${UNSET-}" 2>&1 | head -n 1
holdfast queue redrive "$QUEUE" --filter "${UNSET-}" 2>&1 | head -n 1
holdfast queue pause "$QUEUE" --consumer "${UNSET-}" 2>&1 | head -n 1
holdfast queue resume "$QUEUE" --consumer workers >&2
