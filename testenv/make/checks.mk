## Static checks and generated files

# The other Go modules that are linted.
MODULES := clients/go clients/go/otel docs/examples/go testenv/clients testenv/bench/peerbench
OTHER_MODULES = $(if $(filter ./...,$(PKG)),$(MODULES))

compile: ## compile the server, the Go library and their tests, for the stages that follow
	$(call in_modules,. clients/go,go list -test -export ./... >/dev/null)

vet: ## go vet for the modules that the linter does not check; the linter includes go vet's checks
	$(call in_modules,testenv/lazyfs .ci/tools,go vet ./...)

lint: ## golangci-lint, as .golangci.yml says
	$(TOOL) golangci-lint config verify
	lint=$$($(TOOL) -n golangci-lint) && export GOGC=$${GOGC:-300} && \
	  $(call in_modules,. $(OTHER_MODULES),"$$lint" run --allow-parallel-runners $(PKG))

arch: ## imports, package comments, README links
	go test -vet=off -count=1 -run '^TestArch' ./testenv

check-libraries test-libraries: export PATH := $(VENV)/bin:$(PATH)
check-libraries: $(JS_MODULES) clients-python ## types and linters of the TypeScript and Python libraries
	cd clients/js && npm run --silent check
	cd clients/python && ruff check && ruff format --diff && mypy && PYTHONPATH=src lint-imports --no-cache
	cd docs/examples/python && ruff check --no-cache && ruff format --no-cache --diff && \
	  MYPYPATH=../../../clients/python/src mypy --strict --cache-dir $(VENV)/mypy .
	ruff check --no-cache --config docs/examples/python/ruff.toml docs/examples/{agents,webhooks,upstream}
	cd clients/python && ruff check ../../testenv/clients/{.,corpus/python}/*.py --config pyproject.toml

check-scripts: testenv/clients/node_modules/.package-lock.json $(JS_MODULES) clients-python ## types and linters of the web console, the launchers and the scripts
	rm -rf testenv/clients/console/_web && cp -R node/admin/console/web testenv/clients/console/_web
	cp testenv/clients/node_modules/uplot/dist/uPlot.d.ts testenv/clients/console/_web/uplot/uPlot.esm.d.ts
	cd testenv/clients && npm run --silent check-console && npm run --silent check
	cd clients/js && npx tsc --ignoreConfig --noEmit --strict --checkJs --module nodenext --resolveJsonModule --types node --skipLibCheck ../server/npm/*.js
	cd clients/js && for file in ../server/npm/*.js; do npx eslint --stdin --stdin-filename server.cjs <$$file; done
	cd clients/server && $(VENV)/bin/ruff check --no-cache && $(VENV)/bin/ruff format --no-cache --diff && \
	  $(VENV)/bin/mypy --cache-dir $(VENV)/mypy-server
	cd .ci/release && $(VENV)/bin/ruff check --no-cache && $(VENV)/bin/ruff format --no-cache --diff && \
	  $(VENV)/bin/mypy --cache-dir $(VENV)/mypy-release

apidiff: ## the Go API that the manual shows is compatible with the previous release
	@.ci/apidiff $(lastword $(RELEASES))

deploy-check manifest kubernetes: export PATH := $(dir $(CONTROL_PLANE)):$(PATH):$(dir $(HELM))

deploy-check: $(HELM) ## docs/deploy with the real tools (needs promtool, systemd-analyze, docker-compose, and Helm or micromamba)
	@.ci/deploy
	@.ci/chart

manifest: $(HELM) ## generate docs/deploy/kubernetes.yaml from the chart
	@.ci/chart --write

reference: ## rewrite the commands, metrics, headers and settings in docs/reference from the code
	WRITE_REFERENCE=1 go test -vet=off -count=1 -run '^TestReference' ./cmd/holdfast

vuln: ## known vulnerabilities (needs the vulnerability database; not part of ci)
	$(TOOL) govulncheck ./...
