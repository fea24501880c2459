## Packages and releases

packages: $(JS_MODULES) clients-python ## the libraries' npm tarball and wheel, into bin/dist (needs Node and Python)
	mkdir -p bin/dist && rm -f bin/dist/holdfast-mq-client-*.tgz bin/dist/holdfast_mq-*.whl
	cd clients/js && npm pack --silent --pack-destination ../../bin/dist
	$(VENV)/bin/python -m build --no-isolation --wheel --outdir bin/dist clients/python | tail -1

first-job rehearsal: export PATH := $(INSTALLERS)/bin:$(INSTALLERS)/node_modules/.bin:$(PATH)
first-job: $(INSTALLERS)/installed ## a first job from the built packages, with pip, uv, npm, pnpm and Yarn and without Go
	.ci/dist host
	cd clients/server && $(VENV)/bin/python -m pytest -q -s -p no:cacheprovider $(ARGS)

# In a network namespace with only loopback, nothing can be published to a real registry or installed from one.
rehearsal: $(JS_MODULES) $(INSTALLERS)/installed $(REHEARSAL)/installed clients-python ## publish to registries on loopback, install by name and run a first job (Linux)
	$(call in_modules,. clients/go clients/go/otel,go mod download)
	cd .ci/release && unshare --map-root-user --net sh -c 'ip link set lo up && exec "$$@"' - \
	  $(VENV)/bin/python -m pytest -q -p no:cacheprovider $(ARGS)

VERSION = $(shell sed -n 's/^const Version = "\(.*\)"/\1/p' node/version.go)
IMAGE = $(or $(REGISTRY),$(error set REGISTRY, as in REGISTRY=registry.example.com/team))/holdfast:$(VERSION)
chart: $(HELM) ## package the chart into bin/chart, with the image in REGISTRY as its default
	rm -rf bin/chart && mkdir -p bin/chart && cp -RL docs/deploy/helm bin/chart/holdfast
	sed 's|^image: .*|image: $(IMAGE)|' docs/deploy/helm/values.yaml >bin/chart/holdfast/values.yaml
	$(HELM) package bin/chart/holdfast --version $(VERSION) --app-version $(VERSION) --destination bin/chart

push-chart: chart ## push that chart to REGISTRY/charts
	$(HELM) push bin/chart/holdfast-$(VERSION).tgz oci://$(REGISTRY)/charts

push-image: ## build the image for amd64 and arm64, and push it to REGISTRY (needs Docker with buildx)
	docker buildx build --pull --file docs/deploy/Dockerfile --platform linux/amd64,linux/arm64 --tag $(IMAGE) --push .

cross: ## compile for every release platform
	@.ci/dist --check $(PLATFORMS)
