#!/usr/bin/env bash
# Checks a gateway against its OpenAPI file, with a generated client and with schemathesis: check.sh URL
# TestHTTPOpenAPI runs it in an empty directory.
set -euo pipefail

"$HOLDFAST" queue add EMAILS
"$HOLDFAST" work EMAILS -- cat >worker.log 2>&1 &
trap 'kill $!' EXIT

openapi-python-client generate --url "$1/v1/openapi.json" --meta none --output-path generated --fail-on-warning
PYTHONPATH=. python "$(dirname "$0")/client.py" "$1"

checks=not_a_server_error,status_code_conformance,content_type_conformance,response_headers_conformance
checks+=,response_schema_conformance,unsupported_method
fuzz=(schemathesis run "$1/v1/openapi.json" --seed 1 --max-examples 50 --no-color --checks "$checks")

# A stream lasts as long as its job, so streams come first, while every job has ended. A random wait could take minutes.
"${fuzz[@]}" --include-path-regex '/events$'
printf '[parameters]\n"query.wait" = "10ms"\n' >schemathesis.toml
"${fuzz[@]}" --exclude-path-regex '/events$'
