# The flags and settings that all targets share.

SHELL := bash
.SHELLFLAGS := -eu -o pipefail -c
.DEFAULT_GOAL := help
MAKEFLAGS += --no-print-directory

# An older Go fetches the toolchain that go.mod names, also where the environment says GOTOOLCHAIN=local.
export GOTOOLCHAIN := auto

# All targets compile with the same flags, and so share one build.
# Releases are built without cgo, and so are the tests. Only the race detector needs it.
export CGO_ENABLED := 0
race race-library: export CGO_ENABLED := 1
# Nor do they have the tables for debuggers, which take time to compile and link. Stack traces and profiles do not use them.
# With -trimpath, clones in other directories share that build too.
BUILD_FLAGS := -gcflags=all=-dwarf=false -trimpath
export GOFLAGS := $(strip $(BUILD_FLAGS) $(filter-out $(BUILD_FLAGS),$(shell go env GOFLAGS)))
# Fewer garbage collections save type checkers and tests about a seventh of their time. The compiler is faster without
# this setting, because it then starts with a large heap.
apidiff test test-slow test-harnesses sim: export GOGC ?= 300

# The tests start Python a thousand times. Without cached bytecode, each start compiles the library again.
unexport PYTHONDONTWRITEBYTECODE

# The commits of all releases, oldest first: 0.1.0 to 0.9.0.
RELEASES := 712a4be 1cea2d1 014a114 57e384f0 c63cfddc 744c599d 10605ea2 67732b96 652d410a
upgrade hosts kubernetes: export PREVIOUS_RELEASE := $(lastword $(RELEASES))

# Settings, all of which can be given on the command line.
ARGS     ?=
PKG      ?= ./...
FUZZTIME ?= 10000x
COUNT    ?= 10
SEEDS    ?= 20
FIRST    ?= 1
KILLS    ?= 20
ALL      ?= 10
SEED     ?= 1
MINUTES  ?= 3
BENCH    ?= .
OLD      ?= bin/bench-old.txt
NEW      ?= bin/bench.txt
BENCHTIME ?= 100ms
ROUNDS   ?= 3
SCALE    ?= 1
OUT      ?= bin/bench-compare.md
RELEASE  ?= $(RELEASES)
SHUFFLE  ?=
PLATFORMS ?= linux/amd64 linux/arm64 darwin/amd64 darwin/arm64
SOAK_SEEDS ?= 20
SOAK_KILLS ?= 3
QUEUE_SEEDS ?= 2000
SOAK_ALL   ?= 2

# Dozens of test nodes share one disk, and would elect new leaders whenever it stalls. They use memory if there is enough.
IN_MEMORY := .ci/in-memory

# A failure in one module does not hide those of the next.
in_modules = { status=0; for module in $(1); do (cd $$module && $(2)) || status=1; done; [ $$status = 0 ]; }
