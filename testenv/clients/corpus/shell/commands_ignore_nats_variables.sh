# The environment has NATS settings that are meant for another program.
# Since: 0.4.0
# Broken: 0.5.0
# Compat: nats-variables
# Output:
# Job 1 is stored.

export NATS_JS_DOMAIN=edge NATS_TLS_FIRST=true NATS_INBOX_PREFIX='_other.*'
holdfast queue add "$QUEUE" >/dev/null
holdfast job add "$QUEUE" send '{}' 2>&1
