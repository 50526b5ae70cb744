# Skerry's build. `make help` lists what there is.
SHELL := /bin/bash
ifndef VERSION
VERSION := $(or $(shell deploy/scripts/version.sh),$(error cannot read the file VERSION))
endif
LDFLAGS := -s -w -X main.version=$(VERSION)
export CGO_ENABLED ?= 0
# gRPC's trace pages use templates, and a program with templates keeps every unused method.
# Tests and checks use the same flags, so that each package is compiled once.
GOFLAGS_BUILD := -trimpath -buildvcs=false -tags grpcnotrace
GO_BUILD := '$(CURDIR)/deploy/scripts/go-build.sh'
BINARIES := skerry skerry/skerry-dev runnerd coordinator runnerd-shim runnerd-tools
PACKAGES := ./...
BIN := bin

.PHONY: help
help: ## Show this list
	@grep -hE '^[a-z-]+:.*## ' $(MAKEFILE_LIST) | sed -E 's/:.*## /\t/' | expand -t 17
	@printf '\nSuites for make test-long SUITE=NAME, or its alias make test-NAME:\n'
	@sed -nE 's/^test-([a-z-]+):.*#: /SUITE=\1\t/p' $(MAKEFILE_LIST) | expand -t 20

.PHONY: setup
setup: ## Install what building and testing need (as root; says what it installs)
	@deploy/scripts/setup.sh tools

.PHONY: setup-demo
setup-demo:
	@deploy/scripts/setup.sh demo

.PHONY: build
build: ## Build the static binaries into bin/
	@mkdir -p '$(BIN)'
	@$(GO_BUILD) $(GOFLAGS_BUILD) -ldflags '$(LDFLAGS)' -o '$(BIN)'/ $(addprefix ./cmd/,$(BINARIES))

# sudo often has no go in its PATH; install then uses the result of make build.
PREFIX ?= /usr/local
.PHONY: install
install: $(if $(shell command -v go),build) ## Install under PREFIX (default /usr/local; DESTDIR stages it)
	@deploy/package/install.sh bin '$(PREFIX)' '$(DESTDIR)'
	@echo 'installed in $(DESTDIR)$(PREFIX)'

ARCHES := amd64 arm64
FORMATS := deb rpm tar
DIST := dist
.PHONY: packages
packages: $(if $(wildcard bin/runnerd-shim),,build) $(if $(filter deb rpm,$(FORMATS)),bin/tools/nfpm) ## Build .deb, .rpm and tarballs into dist/ (ARCHES=arm64 FORMATS=rpm for a part; FORMATS=wheel for wheels)
	@deploy/package/build.sh '$(VERSION)' '$(DIST)' '$(ARCHES)' '$(FORMATS)'

# A tag cannot contain the + or ~ that a version can.
IMAGE_TAG = $(subst ~,-,$(subst +,_,$(VERSION)))
IMAGE_ARCHIVE = $(DIST)/skerry-$(IMAGE_TAG).oci.tar
PROGRAMS :=
.PHONY: image build-kube
# Only the image has this program.
build-kube:
	@$(GO_BUILD) $(GOFLAGS_BUILD) -ldflags '$(LDFLAGS)' -o '$(BIN)'/ ./cmd/skerry-kube
image: $(if $(PROGRAMS)$(wildcard bin/runnerd-shim),,build) ## Build the OCI image into dist/ (as root; ARCHES=amd64 for one, and PROGRAMS=bin to skip compiling)
	@deploy/scripts/setup.sh image
	@deploy/package/image.sh '$(VERSION)' '$(IMAGE_TAG)' '$(IMAGE_ARCHIVE)' '$(ARCHES)' '$(PROGRAMS)'

.PHONY: release
release: build ## Build the wheels, packages, image, chart and clients, with checksums, into dist/skerry-VERSION/ (as root)
	@deploy/scripts/setup.sh release
	@deploy/package/release.sh '$(VERSION)' '$(IMAGE_TAG)' '$(DIST)'

# Each is a link into a cache that all clones share.
PINNED := deploy/scripts/pinned-tool.sh
.PHONY: tools bin/tools/buf bin/tools/golangci-lint bin/tools/nfpm
tools: bin/tools/buf ## Build the pinned developer tools into bin/tools/
bin/tools/buf:
	@$(PINNED) deploy/tools github.com/bufbuild/buf/cmd/buf google.golang.org/protobuf/cmd/protoc-gen-go connectrpc.com/connect/cmd/protoc-gen-connect-go
bin/tools/golangci-lint:
	@$(PINNED) deploy/tools/lint github.com/golangci/golangci-lint/v2/cmd/golangci-lint
bin/tools/nfpm:
	@$(PINNED) deploy/tools/nfpm github.com/goreleaser/nfpm/v2/cmd/nfpm

.PHONY: gen check-generated
gen: bin/tools/buf ## Generate code from proto/, the Grafana dashboards, and the copies of VERSION
	@deploy/scripts/version.sh --write
	@bin/tools/buf lint && bin/tools/buf generate && python3 deploy/python/unasync.py
	@cd deploy/tools/dashboards && go run $(GOFLAGS_BUILD) . ../../grafana
check-generated: setup-demo gen
	@git --no-pager diff --exit-code -- proto deploy/python deploy/grafana deploy/helm || { echo "generated files are out of date; run make gen and commit"; exit 1; }

.PHONY: docs
docs: build ## Regenerate docs/reference from the code
	@SKERRY_UPDATE=1 SKERRY_BIN=$(CURDIR)/bin go test $(GOFLAGS_BUILD) -count=1 -run '^TestReference' \
		$$(git grep --untracked -l '^func TestReference' -- '*_test.go' | xargs dirname | sort -u | sed 's|^|./|')

.PHONY: site
site: ## Build the manual as a static site, with search and llms.txt, into dist/site/
	@deploy/scripts/setup.sh mkdocs
	@rm -rf '$(DIST)/site'
	@python3 deploy/site/build.py /opt/skerry-tools/mkdocs '$(DIST)/site'

.PHONY: fmt
fmt: ## Format Go and proto files
	@gofmt -l -w $$(git ls-files '*.go') && if [ -x bin/tools/buf ]; then bin/tools/buf format -w; fi

.PHONY: lint
lint: bin/tools/golangci-lint ## Check style, import rules and common mistakes
	@test -z "$$(gofmt -l $$(git ls-files '*.go'))" || { gofmt -l $$(git ls-files '*.go'); exit 1; }
	@deploy/scripts/setup.sh lint
	@deploy/scripts/lint-scripts.sh
	@GOGC=$${GOGC:-200} GOFLAGS="$$(go env GOFLAGS) -trimpath" bin/tools/golangci-lint run $(PACKAGES)

# Many tests wait for disks, elections and processes, so more packages and tests
# run concurrently than there are CPUs.
TEST_JOBS ?= $(shell echo $$(($$(nproc) + 3)))
TEST_PARALLEL ?= 3
# For each package, or each part of a large one. A wait that fails takes a quarter of what is left of it.
TEST_TIMEOUT ?= $(if $(RUN),20m,45m)
# As root, a missing prerequisite fails a test, and each package gets its own namespaces.
# An ordinary user's test skips.
ISOLATE = $(if $(shell deploy/scripts/isolate.sh true 2>/dev/null && echo yes),-exec '$(CURDIR)/deploy/scripts/isolate.sh')
# Each also gets its own /tmp, except in the runs of all packages, most of which would take less time than that mount.
OWN_TMP = 1
# Without timer slack, the monitor thread of each busy Go process wakes thousands of times a second.
RUN_TESTS = $(if $(filter 0,$(shell id -u)),SKERRY_REQUIRE_PROBES=1) SKERRY_OWN_TMP=$(OWN_TMP) SKERRY_TIMER_SLACK_NS=1000000 SKERRY_BIN='$(CURDIR)/bin' \
	bin/testrun -label $@ $(ISOLATE) -setup deploy/scripts/setup.sh -p $(TEST_JOBS) -parallel $(TEST_PARALLEL) -timeout $(TEST_TIMEOUT)

# Only the command line sets these, because the names are common in environments.
RUN :=
TAGS :=
BASE :=
COMMIT :=
DRY :=
SUITE :=
STEPS :=
CONDITION :=
# The seed of suitetest.Sample. An empty seed tests all cases.
SAMPLE = $(if $(RUN),,1)
# Property tests get a random seed only in the long suites.
test test-all test-selected test-coverage quick race: export RAPID_SEED ?= 1
RUN_SAMPLE = SKERRY_SAMPLE='$(SAMPLE)' $(RUN_TESTS) -tags '$(TAGS)' -condition '$(CONDITION)' $(if $(RUN),-name '$(value RUN)')
CHANGE = -base '$(BASE)' -commit '$(COMMIT)' $(if $(DRY),-n)
# Tests that the caller selects run even if they are declared slow.
SELECTED := $(RUN)$(TAGS)$(CONDITION)$(filter-out ./...,$(PACKAGES))

.PHONY: build-testrun build-tests
build-testrun:
	@$(GO_BUILD) $(GOFLAGS_BUILD) -o bin/ ./deploy/testrun
build-tests: build build-testrun
	@$(GO_BUILD) $(GOFLAGS_BUILD) -o bin/ ./deploy/testcluster
	@deploy/scripts/fetch-modules.sh

.PHONY: test
test: OWN_TMP = $(if $(SELECTED),1)
test: $(if $(SELECTED),build-tests,build build-testrun) ## Run the unit tests and one journey for each feature (RUN=NAME or PACKAGES=./cas for any test; CONDITION=cold)
	@go mod download
	@$(RUN_SAMPLE) $(if $(SELECTED),,-part quick) $(PACKAGES)

.PHONY: test-all test-selected test-coverage ci-suites test-release
# These tests start daemons, which use CPU time while they wait for their turn.
test-all test-selected: TEST_JOBS = $(shell echo $$(($$(nproc) + 2)))
test-all: build-tests ## Run all tests that are declared slow or need a tool (installs the tools)
	@$(RUN_SAMPLE) -part slow $(PACKAGES)

test-selected: $(if $(DRY),build-testrun,build-tests) ## Run the tests that CI selects for the changes since .ci/landed (DRY=1 only lists them)
	@$(RUN_SAMPLE) -plan ci $(CHANGE) ./...
ci-suites: build-testrun
	@bin/testrun -plan ci -suites ./...

test-coverage: build-tests ## Record the cost and the functions of slow tests that have no record (as root; RUN=NAME replaces records)
	@$(RUN_TESTS) $(if $(RUN),-name '$(value RUN)') -record '$(addprefix ./cmd/,$(BINARIES)) ./deploy/testcluster' ./...
test-coverage: export SKERRY_SAMPLE = 1

test-release: ## Run every check and suite, and continue an earlier run of this commit (as root; STEPS="lint race" for some)
	@deploy/scripts/test-release.sh '$(RELEASE_STEPS)' '$(STEPS)'

# With a fixed version, a commit does not link the programs again. With -trimpath, the
# linter uses the packages that were compiled for the tests.
.PHONY: quick
quick: LDFLAGS = -s -w -X main.version=dev
quick: TEST_PARALLEL = 4
quick: TEST_TIMEOUT = 20m
quick: $(if $(DRY),build-testrun,build-tests bin/tools/golangci-lint) ## Lint and test the current change (BASE=REV or COMMIT=REV for another; DRY=1 only lists the tests)
	@$(if $(DRY),,deploy/scripts/setup.sh lint)
	@GOFLAGS="$$(go env GOFLAGS) -trimpath" $(RUN_SAMPLE) -plan quick $(CHANGE) -lint deploy/scripts/lint-files.sh ./...

# The suite NAME is the target test-NAME.
LONG_SUITES := install wheel hosts fresh sample load cold restarted away newest harness humaneval services docker docker-tools campaign slurm slurm-vm kubernetes stack model vm old-kernel density nfs packages site-calls site
RELEASE_STEPS := check-generated lint compat cross test test-all race $(addprefix test-,$(LONG_SUITES))
SUITES := $(LONG_SUITES) slow tools podman
UNKNOWN_SUITES = $(filter-out $(SUITES),$(SUITE))
.PHONY: test-long $(addprefix test-,$(SUITES))
test-long: ## Run the long suites (SUITE=NAME for one of those below)
	$(if $(UNKNOWN_SUITES),$(error unknown suite $(UNKNOWN_SUITES); use one of: $(SUITES)))
	@$(MAKE) --no-print-directory -j1 $(addprefix test-,$(or $(SUITE),$(LONG_SUITES)))

# Former names of parts of test-all.
test-slow test-tools: test-all

test-sample: SAMPLE := $(shell echo $$RANDOM)
test-sample: build-tests #: Run all packages with a random sample of crash points and backends
	@$(RUN_SAMPLE) $(PACKAGES)

test-cold: #: Run the end-to-end tests with every image loaded on demand over a slow link (as root)
	@$(MAKE) --no-print-directory test CONDITION=cold

test-restarted: #: Run the end-to-end tests with daemons that restart between calls (as root)
	@$(MAKE) --no-print-directory test CONDITION=restarted

test-away: CONDITION = away
test-away: build-tests #: Run the end-to-end tests of workspaces and commands with every command on a visit to another runner (as root)
	@$(RUN_SAMPLE) -part away $(PACKAGES)

test-fresh: #: Run make demo and make test on a minimal Debian system with empty Go caches (as root)
	@deploy/scripts/setup.sh fresh
	@deploy/scripts/test-fresh.sh

.PHONY: test-readme
test-readme: ## Run make demo and make test on a minimal Debian system, with this host's Go caches (as root)
	@deploy/scripts/setup.sh fresh
	@deploy/scripts/test-fresh.sh --cached

test-load: TEST_JOBS = 2
test-load: TEST_PARALLEL = 2
test-load: build-tests #: Run the tests at full size, with the load tests (PACKAGES=./e2e/... for a part)
	@deploy/scripts/setup.sh long
	@SKERRY_LONG=1 $(RUN_TESTS) -tags long -timeout 60m -skip '^Test(SlurmFault|NewestEngines|DockerClientsGetDockersResults)' $(PACKAGES)

test-newest: build-tests #: Run gangs with the newest Ray and PyTorch (as root; downloads gigabytes)
	@deploy/scripts/setup.sh newest
	@$(RUN_TESTS) -tags long -run '^TestNewestEngines' ./e2e/cluster

test-harness: TEST_JOBS = 1
test-harness: TEST_PARALLEL = 1
test-harness: build-tests #: Run the published Harbor, Inspect, SWE-bench, mini-swe-agent, SWE-ReX and Codex (as root; installs them)
	@deploy/scripts/setup.sh harness
	@$(RUN_TESTS) -tags harness -run '^TestHarness' ./e2e/clients ./e2e/slurm

SAMPLES :=
test-humaneval: TEST_TIMEOUT = 2h
test-humaneval: build-tests #: Score HumanEval through Inspect with Docker, a warm runner and cold runners (as root; SAMPLES=12 for a part)
	@deploy/scripts/setup.sh humaneval
	@HUMANEVAL_SAMPLES='$(SAMPLES)' $(RUN_TESTS) -tags harness -run '^TestHumanEval$$' ./e2e/humaneval

test-services: build-tests #: Run real network clients, PostgreSQL and Redis in instances (as root; builds a Debian image)
	@deploy/scripts/setup.sh services
	@$(RUN_TESTS) -tags services -run '^TestServices$$' ./e2e/slurm

# With 100 seeds, the comparisons need longer than the usual limit.
test-docker: TEST_TIMEOUT = 2h
test-docker: setup build-tests #: Compare builds, instances and many generated scripts with Docker's own daemon (as root)
	@$(RUN_TESTS) -tags docker -run '^Test(SameResultsAsDocker|DoctorsAdviceWorksInDocker)$$' ./e2e/builds
	@SKERRY_LONG=1 $(RUN_TESTS) -tags docker ./e2e/dockerdiff

# The former name of test-docker.
test-podman: test-docker

test-docker-tools: build-tests #: Run cwltool, a devcontainer, testcontainers and OpenHands (as root; installs them)
	@deploy/scripts/setup.sh docker-tools
	@$(RUN_TESTS) -tags harness -run '^TestToolsThatMountDirectories$$' ./e2e/docker

test-campaign: setup build #: Run 2,400 episodes through faults of the cluster (as root; ARGS='-seed N')
	@SKERRY_BIN=$(CURDIR)/bin go test $(GOFLAGS_BUILD) -tags campaign -count=1 -timeout 90m -v -run '^TestCampaign$$' ./e2e/slurm $(ARGS)

test-slurm: setup build-tests #: Run pilots through Slurm's faults (as root)
	@$(RUN_TESTS) -tags long ./e2e/slurm

test-slurm-vm: #: Run a pilot under Slurm's cgroup v2 plugins in a Debian 13 VM (as root)
	@deploy/scripts/setup.sh vmtest
	@VMTEST_GUEST=slurm deploy/vmtest/vmtest run

NODE_DIR := /var/tmp/skerry-kubernetes
test-kubernetes: build build-kube #: Install the chart on a one-node Kubernetes with simulated chips (as root; installs it; ARGS='-run NAME')
	@deploy/scripts/setup.sh kubernetes
	@$(MAKE) --no-print-directory image VERSION='$(VERSION)' ARCHES=amd64 PROGRAMS=bin IMAGE_TAG=dev IMAGE_ARCHIVE=bin/skerry.oci.tar
	@NODE_ARCHIVE='$(CURDIR)/bin/skerry.oci.tar' SKERRY_BIN='$(CURDIR)/bin' go test $(GOFLAGS_BUILD) -tags grpcnotrace,kubernetes \
		-exec "'$(CURDIR)/e2e/kubernetes/node.sh' run '$(abspath $(NODE_DIR))'" -count=1 -timeout 60m -v ./e2e/kubernetes $(ARGS)

test-stack: setup build #: Build the scientific stack and the starter bases beside the bare tools (downloads packages)
	@SKERRY_BIN=$(CURDIR)/bin go test $(GOFLAGS_BUILD) -tags stack -count=1 -timeout 60m -v -run '^TestStack' ./e2e/workspaces

test-model: setup build #: Run subagents and evolve against llama.cpp with a small model (downloads both)
	@deploy/scripts/setup-model.sh bin/model
	@SKERRY_BIN=$(CURDIR)/bin SKERRY_MODEL_DIR=$(CURDIR)/bin/model go test $(GOFLAGS_BUILD) -tags model -count=1 -timeout 60m -v -run '^TestRealModel' ./e2e/tools

test-vm: #: Run every case in the virtual machine (as root; CASES="e2e scope" for a part)
	@deploy/scripts/setup.sh vmtest
	@deploy/vmtest/vmtest run $(CASES)

test-old-kernel: #: Run 200 instances as an ordinary user in a VM with Linux 5.10 (as root)
	@deploy/scripts/setup.sh vmtest
	@VMTEST_GUEST=linux5.10 deploy/vmtest/vmtest run

test-density: #: Run 500 containers as an ordinary user in a VM with Linux's default limits (as root)
	@deploy/scripts/setup.sh vmtest
	@VMTEST_GUEST=density deploy/vmtest/vmtest run

test-nfs: setup #: Bind a home on NFS, and keep the daemons' data there, in a VM (as root)
	@deploy/scripts/setup.sh vmtest
	@VMTEST_GUEST=nfs deploy/vmtest/vmtest run

GUESTS := debian11 arm64
test-packages: #: Install, use and upgrade the .deb in a Debian 11 VM and an arm64 VM (as root; GUESTS=arm64 for one)
	@deploy/scripts/setup.sh vmtest-arm64
	@for guest in $(GUESTS); do VMTEST_GUEST=$$guest deploy/vmtest/vmtest run || exit 1; done

test-site: GUESTS = site site-16k
test-site: test-site-calls #: Run a journey for each feature in arm64 VMs with Linux 5.10 and with 16 KiB pages, and site-calls (as root; GUESTS=site for one)
	@deploy/scripts/setup.sh site
	@for guest in $(GUESTS); do VMTEST_GUEST=$$guest deploy/vmtest/vmtest run $(CASES) || exit 1; done

test-site-calls: build #: Run the journeys of site on this host, with Linux 4.19's system calls (as root; ARGS='user binds' for one)
	@deploy/scripts/setup.sh site-calls
	@deploy/scripts/test-site-calls.sh $(ARGS)

test-install: setup-demo #: Install into a temporary prefix and run the demo from there
	@deploy/package/check.sh

test-wheel: #: Install the wheel as an ordinary user of a minimal system without Go, follow the tutorials and upgrade on Slurm (as root)
	@deploy/scripts/setup.sh wheel
	@deploy/scripts/test-wheel.sh

test-hosts: #: Test the sandbox with other bubblewrap builds and Linux 4.19's system calls (as root)
	@deploy/scripts/setup.sh test
	@deploy/scripts/test-hosts.sh

.PHONY: race
# The detector needs two goroutines, so it gets the packages whose code or tests start or synchronize some.
DAEMON_DIRS := coordinator runnerd internal/adapter npu/*.go envmgr proto config client cmd
CONCURRENT = $(sort $(dir $(shell grep -rlE --include='*.go' '^\s*go \w|\.Go\b|AfterFunc|"sync["/]' $(DAEMON_DIRS:%=./%))))
RACE ?= ./coordinator ./cmd/runnerd ./runnerd $(CONCURRENT)
race: TEST_JOBS = $(shell echo $$(($$(nproc) + 1)))
race: TEST_PARALLEL = 2
race: build-tests ## Run the daemons' tests under the race detector (RACE=./... for all; needs a C compiler)
	@$(RUN_SAMPLE) -race $(RACE)

.PHONY: cross
cross: ## Check that the client compiles for macOS and Windows
	@for os in darwin windows; do GOOS=$$os $(GO_BUILD) $(GOFLAGS_BUILD) ./cmd/skerry ./client || exit 1; done

.PHONY: compat
compat: ## Check that the protobuf and Go APIs are compatible with each release (ARGS=--newest for the last one)
	@deploy/scripts/compat.sh $(ARGS)

FUZZTIME ?= 20s
.PHONY: fuzz
fuzz: ## Run every fuzz target for FUZZTIME (default 20s)
	@deploy/scripts/fuzz.sh $(FUZZTIME)

SOAK ?= 5m
.PHONY: soak
soak: build ## For SOAK (default 5m) each: collect garbage beside four writers, break clusters, copy while all are killed
	@SKERRY_LONG=1 SKERRY_SOAK=$(SOAK) go test -count=1 -timeout 0 -v -run 'TestGCWithWriters$$' ./cas
	@SKERRY_LONG=1 SKERRY_SOAK=$(SOAK) SKERRY_REQUIRE_PROBES=1 SKERRY_BIN=$(CURDIR)/bin go test -count=1 -timeout 0 -v -run 'TestI9LinearizableUnderFaults$$|TestI11' ./e2e/cluster
	@SKERRY_LONG=1 SKERRY_SOAK=$(SOAK) SKERRY_REQUIRE_PROBES=1 SKERRY_BIN=$(CURDIR)/bin go test -count=1 -timeout 0 -v -run 'TestF50TransferWhileAllAreKilled$$' ./e2e/cluster
	@SKERRY_BIN=$(CURDIR)/bin go test -tags long -count=1 -timeout 0 -v -run 'TestI8AThousandOnEightChips$$' ./e2e/devices

.PHONY: bench
bench: build ## Measure the budgets, side by side with their peers
	@deploy/scripts/setup.sh bench
	@SKERRY_BIN=$(CURDIR)/bin e2e/bench/run.sh
	@$(MAKE) --no-print-directory -j1 bench-network bench-docker

.PHONY: bench-docker
bench-docker: setup build ## Measure Docker's clients with Skerry, Docker and Podman (as root; RUN=TestMeasureDockerBind for binds only)
	@deploy/scripts/setup.sh bench
	@SKERRY_BIN='$(CURDIR)/bin' go test $(GOFLAGS_BUILD) $(ISOLATE) -vet=off -tags bench -count=1 -timeout 30m -v ./e2e/instances -run '$(or $(value RUN),^TestMeasureDocker)' $(ARGS)

.PHONY: bench-release
RELEASE := 20195f8a
bench-release: build ## Compare the rates of commands and episodes with those of a release (RELEASE=1d45e1d for another)
	@deploy/scripts/setup.sh test
	@deploy/scripts/fetch-modules.sh
	@SKERRY_BIN='$(CURDIR)/bin' go test $(GOFLAGS_BUILD) $(ISOLATE) -vet=off -tags bench -count=1 -timeout 1h -v ./e2e/instances -run '^TestMeasureRelease$$/$(value RUN)' -against '$(RELEASE)' $(ARGS)

.PHONY: bench-chips
bench-chips: setup build ## Measure how busy four runners keep their chips, beside Slurm (as root; RUN=trial, RUN=trace or RUN=visit for one part)
	@SKERRY_BIN='$(or $(SKERRY_BIN),$(CURDIR)/bin)' go test $(GOFLAGS_BUILD) -vet=off -tags grpcnotrace,bench -count=1 -timeout 2h -v ./e2e/slurm -run '^TestMeasureChips$$/$(value RUN)' $(ARGS)

.PHONY: bench-memory
bench-memory: build ## Offer four times the episodes that fit in memory, beside the best fixed concurrency (as root; RUN=cgroups or RUN=job for one half; RUN=overshoot or RUN=idle for limits without cgroups)
	@SKERRY_BIN='$(CURDIR)/bin' go test $(GOFLAGS_BUILD) $(ISOLATE) -vet=off -tags bench -count=1 -timeout 30m -v ./e2e/instances -run '^TestMeasureMemory$$/$(value RUN)' $(ARGS)

.PHONY: bench-host-ports
bench-host-ports: setup build ## Measure 500 sandboxes that stream from their client's host, beside direct connections (as root)
	@SKERRY_BIN='$(CURDIR)/bin' go test $(GOFLAGS_BUILD) $(ISOLATE) -vet=off -tags bench -count=1 -timeout 30m -v ./e2e/hostports -run '^TestMeasureHostPorts$$' $(ARGS)

.PHONY: bench-sync
bench-sync: build ## Measure skerry file sync beside rsync over ssh, with a 20 ms link (as root)
	@deploy/scripts/setup.sh tools
	@SKERRY_BIN='$(CURDIR)/bin' go test $(GOFLAGS_BUILD) $(ISOLATE) -vet=off -tags bench -count=1 -timeout 30m -v ./e2e/workspaces -run '^TestMeasureSync$$' $(ARGS)

.PHONY: bench-declare
bench-declare: build ## Measure skerry artifact declare after 10,000 commands (PROGRAMS=DIR measures a release)
	@SKERRY_BIN='$(or $(PROGRAMS),$(CURDIR)/bin)' go test $(GOFLAGS_BUILD) $(ISOLATE) -vet=off -tags bench -count=1 -timeout 30m -v ./e2e/workspaces -run '^TestMeasureDeclare$$' $(ARGS)

.PHONY: bench-network
bench-network: build ## Measure the network of instances beside rootless Podman's (as root)
	@deploy/scripts/setup.sh bench
	@SKERRY_BIN='$(CURDIR)/bin' go test $(GOFLAGS_BUILD) $(ISOLATE) -vet=off -tags bench -count=1 -timeout 30m -v ./e2e/instances -run '^TestMeasureNetwork$$' $(ARGS)

# The programs keep their symbols, for profiles.
.PHONY: bench-images
FAMILY ?= /var/tmp/skerry-family
COLD ?= /var/tmp/skerry-cold
TABLES ?= family cold
ARGS :=
bench-images: LDFLAGS = -w -X main.version=dev
bench-images: build ## Measure 100 images beside Podman, and cold starts beside Apptainer (as root; downloads packages; needs 25 GB)
	@deploy/scripts/setup.sh images
	@deploy/scripts/fetch-modules.sh
ifneq ($(filter family,$(TABLES)),)
	@go run $(GOFLAGS_BUILD) ./e2e/internal/imagefamily/generate '$(FAMILY)'
	@SKERRY_REQUIRE_PROBES=1 SKERRY_BIN='$(CURDIR)/bin' go test $(GOFLAGS_BUILD) $(ISOLATE) -vet=off -tags bench -count=1 -timeout 2h -v \
		./e2e/instances -run '^TestMeasureImages$$' -family '$(abspath $(FAMILY))' $(ARGS)
endif
ifneq ($(filter cold,$(TABLES)),)
	@go run $(GOFLAGS_BUILD) ./e2e/internal/imagefamily/generate -cold '$(COLD)'
	@SKERRY_REQUIRE_PROBES=1 SKERRY_BIN='$(CURDIR)/bin' go test $(GOFLAGS_BUILD) $(ISOLATE) -vet=off -tags bench -count=1 -timeout 4h -v \
		./e2e/instances -run '^TestMeasureColdStarts$$' -fs-size 8G -cold '$(abspath $(COLD))' $(ARGS)
endif

.PHONY: sim
SIM ?=
sim: build ## Measure a coordinator with 10,000 simulated runners and 1 M workspaces (SIM="-coordinators 3 -workspaces 100000" for others)
	@ulimit -n "$$(ulimit -Hn)" && go run ./e2e/sim -bin bin $(SIM)

.PHONY: vmtest
vmtest: ## Boot one virtual machine with systemd and cgroup v2, and run the cases for CI (as root)
	@deploy/scripts/setup.sh vmtest
	@deploy/vmtest/vmtest run cgroup doctor instances quota

.PHONY: demo
demo: setup-demo build ## Start skerry dev, do real work through it, stop it
	@deploy/demo/run.sh

.PHONY: dev
dev: setup-demo build ## Run a coordinator and a runner here until interrupted
	@bin/skerry dev

.PHONY: check
check: lint test ## Run lint and test

.PHONY: ci
ci: ## Run what CI runs: the static checks, the README's commands and the tests for the change (as root)
	@bash .ci/run
