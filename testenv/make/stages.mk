## Runs of many suites (STAGES="lint test" selects some)

TABLE := testenv/stages.txt
# stages_where returns the stages whose rows meet a condition of awk, and stages_in those of the runs that match a pattern.
stages_where = $(shell awk '/^[a-z]/ && $(1) && !seen[$$1]++ { print $$1 }' $(TABLE))
stages_in = $(call stages_where,$$2 ~ /(^|\+)($(1))(\+|$$)/)
selected = $(or $(STAGES),$(call stages_in,$(1)))

ci-all: ## ci, and the stages that need more tools or time (.ci/run --install installs the tools)
	@ONLY_AFFECTED= $(RUN_CI) ci-all $(call selected,ci|ci-all)

ci-again: ## after a correction, the stages of ci that have failed or that it can affect
	@ONLY_AFFECTED=1 $(RUN_CI) ci $(call selected,ci)

soak: ## the long and the random checks, for hours; resumes
	@$(KEEP_RESULTS) $(RUN_STAGES) soak $(call selected,soak)

times: ## the duration of each stage, and the tests that have failed, over all runs on this machine
	@.ci/times

# The hosted workflow runs `make check`, and then each of these stages as a job of its own.
list-test-stages:
	@echo $(filter-out $(call stages_in,check|gate),$(call stages_in,ci|ci-all))

# A stage that has arguments in the table becomes a target, which runs make once for each of its rows.
TABLE_TARGETS := $(call stages_where,NF > 2)
commands_of = $(shell awk '$$1 == "$(1)" { $$1 = $$2 = ""; printf "%s$$(MAKE)%s", and_then, $$0; and_then = " && " }' $(TABLE))
.PHONY: $(TABLE_TARGETS)
$(TABLE_TARGETS):
	+$(eval commands = $(call commands_of,$@))$(commands)

RUN_STAGES = MAKE='$(MAKE)' SETTINGS='$(subst ',,$(given_settings))' .ci/stages
RUN_SHUFFLED = SHUFFLE=$(or $(SHUFFLE),1) $(RUN_STAGES)
RUN_CHECKS = BACKGROUND='$(call stages_in,background)' $(RUN_SHUFFLED)
RUN_CI = GATE='$(call stages_in,gate)' ALONE='$(call stages_in,alone)' $(RUN_CHECKS)
# A result counts only for the settings that it was obtained with.
STAGE_SETTINGS := ARGS BACKLOG_MIB CORE CUTS FIRST FUZZTIME LANGUAGES MINUTES ONLY PKG PLATFORMS PROGRAMS RELEASE RUN SEED SHUFFLE SKIP
STAGE_SETTINGS += SOAK SOAK_ALL SOAK_KILLS SOAK_SEEDS STEPS QUEUE_SEEDS
given_settings = $(strip $(foreach name,$(STAGE_SETTINGS),$(if $(filter command environment,$(origin $(name))),$(name)=$($(name)))))
KEEP_RESULTS = RESULTS=.cache/results

# The selections of tests that the table names.

# Packages that CI runs under the race detector. The others take minutes, and are left to the release check and the soak.
CONCURRENT := $(addprefix ./node/,monitor secret host/task) ./discovery
CONCURRENT += $(addprefix ./ingress/,accounts engine engine/metaapi engine/pullwatch engine/request ports/scope stream/republish)
CONCURRENT += ./replication/transport/... ./storage/disk ./storage/seglog
# Packages that the release check runs under the race detector: the server's, without those that it shares with the commands.
SERVER = $(shell go list ./ingress/... ./node/... | grep -vE '/(jobclient|backup/.+|host/(collector|logbuffer|smallfile))$$')
# Sweeps in all those packages that repeat one path with many inputs. Only `make race` runs them under the detector.
SWEEPS := AtEach|AfterEvery|BitFlips|BitRot|BatchModel|StartCost|NothingIsLeft|NothingIsWrittenAfter|OldFilePutBack
SWEEPS := $(SWEEPS)|RebuildBehindDamage|InstallGoesOnAfter|RefusingFollower|TailOfADeposed|IsReplaced|TestSim|Random|MatchAModel
# All of the job queue's tests take over three minutes there. In these, the engine works beside another term or a reader.
RACING_JOBS := Leader|Failover|Election|Coalesce|Redrive|List
# The corpus, and the scenarios of the shared suite in which the languages work together.
CORE_SCENARIOS := Corpus|EveryProducerWithEveryWorker|TenProcessesDeclareOneQueue|WorkflowContinuesInAnotherLanguage
CORE_SCENARIOS := $(CORE_SCENARIOS)|OneTraceSpansEnqueueAndRun|ServicesShareAQueue|HandlesOfDuplicates
# Unless SEED is given, it rises with each commit, which rotates the order and the variants of the faults.
ROTATING_SEED = $(if $(filter file,$(origin SEED)),$(shell git rev-list --count HEAD),$(SEED))
