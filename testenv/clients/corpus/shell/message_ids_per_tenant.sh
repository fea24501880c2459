# Nats-Msg-Id applies within a tenant.
# Output:
# 2
holdfast queue add "$QUEUE" >&2
for tenant in acme acme globex; do
  holdfast job add "$QUEUE" send '{}' --tenant $tenant --header Nats-Msg-Id:order-17 >&2
done
holdfast job ls "$QUEUE" | grep -c '\.send'
