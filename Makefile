# The everyday commands. The test suites, the benchmarks and their tools are in testenv/make, and also run from here.

include $(addprefix testenv/make/,settings.mk tools.mk stages.mk checks.mk tests.mk faults.mk benchmarks.mk release.mk)

# Every target without a slash is a command.
.PHONY: $(shell sed -n 's/^\([a-z][a-z -]*\):.*/\1/p' $(MAKEFILE_LIST))

## Use

run: bin/holdfast ## run one node on port 4222, with its data in ./data
	exec bin/holdfast serve $(ARGS)

install: ## install the holdfast command, by default into ~/go/bin
	go install ./cmd/holdfast

demo: bin/holdfast ## kill two leaders under load, and count what was lost
	exec bin/holdfast demo $(ARGS)

## Change

test: ## the quick tests, or all of some packages: PKG=./storage/...
	@$(GO_TESTS) quick $(ARGS)
	@$(if $(filter ./...,$(PKG)),,$(GO_TESTS) slow $(ARGS) && $(GO_TESTS) harness $(ARGS))

fmt: ## format the Go files
	@.ci/fmt "$$($(TOOL) -n golangci-lint)"

check: ## the linters and type checkers that your edits can affect
	@ONLY_AFFECTED=1 $(RUN_CHECKS) check $(call selected,check)

ci: ## everything that a change must pass
	@ONLY_AFFECTED= $(RUN_CI) ci $(call selected,ci)

## Release

release-check: ## everything that a release must pass (Linux, as root)
	@$(KEEP_RESULTS) GATE='$(call stages_in,check|gate)' $(RUN_SHUFFLED) release-check $(call selected,ci|ci-all|release)

dist: ## build archives and packages into bin/dist (PLATFORMS=host)
	@.ci/dist $(PLATFORMS)

docs: $(SITE_TOOLS) $(JS_MODULES) ## build the manual as a site in bin/site
	cd .ci/site && node_modules/.bin/typedoc
	.cache/site/venv/bin/mkdocs build --config-file .ci/site/mkdocs.yml

## Other

clean: ## remove what the targets have made, including ./data
	rm -rf bin data .cache .ci/site/node_modules testenv/clients/node_modules clients/js/node_modules clients/js/build clients/js/dist testenv/clients/console/_web

help: ## list these targets
help-all: ## also list the test suites and benchmarks of testenv/
help help-all:
	@awk -F ':.*## ' '/^## / { printf "%s%s\n", gap, substr($$0, 4); gap = "\n" } \
	  /^[a-z-]+:.*## / { printf "  %-17s %s\n", $$1, $$2 }' $(if $(filter help,$@),Makefile,$(MAKEFILE_LIST))
