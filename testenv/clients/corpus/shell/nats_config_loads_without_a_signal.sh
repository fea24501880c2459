# A node loads a changed --nats-config without SIGHUP.
# Slow: 15 s
# Server: authorization { users: [{user: app, password: old}] }
# Output:
# the new password works
sed -i s/old/new/ nats.conf
until holdfast queue add MAIL --server "${NATS_URL/\/\////app:new@}" >&2; do sleep 0.5; done
echo the new password works
