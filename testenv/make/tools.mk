# The binaries, tools and packages that other targets need. Each is built or installed at its first use.

# Tools are pinned in their own module, so that go.mod stays free of them.
TOOL := go tool -modfile=.ci/tools/go.mod

# Helm comes from conda-forge, unless there is one on PATH.
HELM := $(or $(shell command -v helm),$(CURDIR)/.cache/helm/bin/helm)
RCLONE ?= $(CURDIR)/.cache/rclone/bin/rclone
MINIO ?= $(CURDIR)/.cache/minio/bin/minio
VENV := $(CURDIR)/.cache/venv
JS_MODULES := clients/js/node_modules/.package-lock.json
INSTALLERS := $(CURDIR)/.cache/installers
REHEARSAL := $(CURDIR)/.cache/rehearsal
OPENAPI_VENV := $(CURDIR)/.cache/venv-openapi
CONTROL_PLANE := $(CURDIR)/.cache/kubernetes/bin/kube-apiserver
SITE_TOOLS := .cache/site/venv/installed .ci/site/node_modules/.package-lock.json

# Go decides whether the two binaries are up to date.
.PHONY: bin/holdfast bin/bench-compare
bin/holdfast:
	go build -o $@ ./cmd/holdfast

bin/bench-compare:
	go build -o $@ ./testenv/bench

%/node_modules/.package-lock.json: %/package.json %/package-lock.json
	cd $* && npm ci --prefer-offline --include=dev

$(VENV)/installed: testenv/clients/requirements.txt
	python3 -m venv --clear $(VENV)
	$(VENV)/bin/pip install --quiet -r $<
	touch $@

$(INSTALLERS)/installed: testenv/make/tools.mk | $(VENV)/installed
	$(VENV)/bin/python -m pip install --quiet --upgrade --target $(@D) uv==0.14.1
	npm install --silent --no-audit --prefix $(@D) pnpm@12.32.0 @yarnpkg/cli-dist@4.19.0
	touch $@

$(OPENAPI_VENV)/installed: cmd/holdfast/testdata/openapi/requirements.txt
	python3 -m venv --clear $(@D)
	$(@D)/bin/pip install --quiet -r $<
	touch $@

.cache/site/venv/installed: .ci/site/requirements.txt
	python3 -m venv --clear $(@D)
	$(@D)/bin/pip install --quiet -r $<
	touch $@

$(CURDIR)/.cache/helm/bin/helm:
	@command -v micromamba >/dev/null || { echo "make: install Helm or micromamba" >&2; exit 2; }
	micromamba create --quiet --yes --prefix $(CURDIR)/.cache/helm --channel conda-forge kubernetes-helm=4.2

$(CURDIR)/.cache/rclone/bin/rclone:
	micromamba create --quiet --yes --prefix $(CURDIR)/.cache/rclone --channel conda-forge 'rclone>=1.68'

$(CURDIR)/.cache/minio/bin/minio:
	micromamba create --quiet --yes --prefix $(CURDIR)/.cache/minio --channel conda-forge 'minio-server>=2025'

$(CONTROL_PLANE):
	micromamba create --quiet --yes --prefix $(CURDIR)/.cache/kubernetes --channel conda-forge kubernetes-{server,client}=1.34 etcd

# The wheels are the Python library's dependencies.
$(REHEARSAL)/installed: testenv/clients/requirements.txt
	python3 -m venv --clear $(@D)/venv && rm -rf $(@D)/wheels
	$(@D)/venv/bin/pip install --quiet pypiserver==2.4.3
	$(@D)/venv/bin/pip download --quiet --only-binary :all: --constraint $< --dest $(@D)/wheels nats-py
	npm install --silent --ignore-scripts --no-audit --prefix $(@D) verdaccio@6.10.4
	touch $@
