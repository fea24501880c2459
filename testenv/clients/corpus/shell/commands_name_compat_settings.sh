# A command names the setting that cures its error, and rejects a mistyped one. A node accepts the variable.
# Since: 0.6.0
# Output:
# HOLDFAST_COMPAT=nats-variables
# HOLDFAST_COMPAT=nats-variables
# HOLDFAST_COMPAT has the unknown name "outage"
# HOLDFAST_COMPAT has the unknown name "outage"
# 0

set +o pipefail
NATS_JS_DOMAIN=edge holdfast queue ls 2>&1 | grep -o 'HOLDFAST_COMPAT=[a-z-]*'
NATS_TLS_FIRST=true holdfast queue ls 2>&1 | grep -o 'HOLDFAST_COMPAT=[a-z-]*'
for command in "queue ls" "serve --check-config --data-dir data"; do
	HOLDFAST_COMPAT=outage holdfast $command 2>&1 | grep -o 'HOLDFAST_COMPAT has the unknown name "outage"'
done
HOLDFAST_COMPAT=0.4 holdfast serve --check-config --data-dir data 2>&1 | grep -c HOLDFAST_COMPAT || true
