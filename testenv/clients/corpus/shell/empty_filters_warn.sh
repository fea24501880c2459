# An unset variable in a filter is an error, or gets a warning where a release has accepted it.
# Output:
# holdfast: --tenant: is empty; give a value, or leave the flag out
# holdfast: warning: --filter is empty, which is the same as leaving it out
# holdfast: warning: --consumer is empty, which is the same as leaving it out

set +o pipefail
holdfast queue add "$QUEUE" >/dev/null
holdfast job cancel "$QUEUE" --all --tenant "${UNSET-}" 2>&1 | head -n 1
holdfast queue redrive "$QUEUE" --filter "${UNSET-}" 2>&1 | grep warning
holdfast queue pause "$QUEUE" --consumer "${UNSET-}" 2>&1 | grep warning
holdfast queue resume "$QUEUE" --consumer workers 2>&1 | grep warning || true
