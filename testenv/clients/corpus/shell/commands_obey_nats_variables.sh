# Commands use the JetStream domain and the inbox prefix of the NATS variables.
# Server: jetstream { domain: jobs }
# Server: authorization { users: [{user: app, password: p, permissions: {subscribe: "app.>"}}] }
# Output:
# created
# no such domain
export NATS_URL=${NATS_URL/\/\////app:p@} NATS_INBOX_PREFIX=app
NATS_JS_DOMAIN=jobs holdfast queue add MAIL | grep -o created | sort -u
NATS_JS_DOMAIN=other holdfast queue add MAIL >&2 || echo no such domain
