# `make` lists the targets. On a fresh Debian 12 with Go, Node.js, make and apt, `make demo` and `make test`
# install their other dependencies.

GO      ?= go
VERSION ?= $(shell git describe --tags --always --dirty 2>/dev/null || echo unknown)
FUZZTIME ?= 10s
SEEDS   ?= 2000
FROM    ?= 1
# Only the command line sets these; some systems export the host name as NAME.
NAME    :=
AREA    :=
RUN     :=
ONLY    :=
SINCE   :=
STAGE   :=
SELECT   = $(if $(AREA),-area '$(AREA)') $(if $(value RUN),-run '$(value RUN)') $(if $(SINCE),-since '$(SINCE)')
TOOL    := CGO_ENABLED=0 $(GO) tool -modfile=scripts/tools/go.mod

export GO
# All builds use the same flags, so that they share the build cache.
export GOFLAGS := $(GOFLAGS) -buildvcs=false -trimpath

.PHONY: help
help: ## list the targets
	@awk -F ':.*## ' '/^[a-z0-9-]+:.*## / { printf "  make %-15s %s\n", $$1, $$2 }' $(MAKEFILE_LIST)

.PHONY: build
build: ## build bin/pgctl, one static binary
	CGO_ENABLED=0 $(GO) build -ldflags '-s -w -X main.release=$(VERSION)' -o bin/pgctl ./cmd/pgctl

.PHONY: demo
demo: ## start three hosts on this machine, kill the primary, drop a table, and lose no row
	@scripts/install-postgres
	@$(MAKE) --no-print-directory build
	bin/pgctl dev demo

.PHONY: check
check: ## run the linters, and the tests that need no server, with the race detector: RUN= runs only those tests
	@scripts/check $(if $(filter test,$(MAKECMDGOALS)),race,check) $(SELECT)

.PHONY: test
test: ## run the unit tests, and each feature on real servers; AREA=backup runs all of an area, AREA=help lists them
	@scripts/test $(if $(AREA),area,main) $(SELECT)

.PHONY: test-all
test-all: ## run each test that has no result on this commit (hours): LIMIT=40m ONLY=failed AREA= RUN= SINCE=
	@scripts/test all $(SELECT) $(if $(ONLY),-only '$(ONLY)') $(if $(LIMIT),-limit '$(LIMIT)')

.PHONY: test-upgrade
test-upgrade: ## upgrade an installation of the first release, roll back, and recover it (root): STAGE= in a kept lab
	@scripts/install-lab && PGCTL_LAB=all $(GO) test ./lab/scenario -count=1 -v -timeout 1h \
		-run '^TestFirstUpgrade$$/^($(or $(STAGE),.*))$$'

.PHONY: test-report
test-report: ## print what is failed, flaky, skipped or missing in make test-all: AREA= RUN= SINCE=
	@CGO_ENABLED=0 $(GO) run ./lab/cmd/suite $(SELECT) report

.PHONY: test-durations
test-durations: ## record how long packages and end-to-end tests took in make test-all, so that the longest start first
	@CGO_ENABLED=0 $(GO) run ./lab/cmd/suite $(SELECT) durations

.PHONY: soak
soak: ## run randomized and long tests with new seeds (hours): NAME=e2e selects, LIMIT=30m limits and repeats
	@scripts/soak $(NAME)

.PHONY: test-fresh
test-fresh: ## run demo and test on a clone of HEAD in a minimal Debian: SUITE=bookworm or trixie
	@scripts/test-fresh

.PHONY: test-install
test-install: ## run the demo from the Debian package, and after go install from a git URL
	@scripts/test-install

.PHONY: test-arm64
test-arm64: ## run the demo, the PAM module and the unit tests for arm64 under qemu-user (root)
	@scripts/test-arm64

.PHONY: facts
facts: ## test the PostgreSQL behavior that the protocol relies on; prints a table
	@deps="$${PGCTL_TEST_POSTGRES:-$$(scripts/install-test-deps versions)}" && PGCTL_TEST_POSTGRES="$$deps" scripts/facts

.PHONY: lint
lint: ## run the static checks
	@nice scripts/lint

.PHONY: lint-workflows
lint-workflows: ## check .github/workflows; actionlint does not build with the modules of the other tools
	@CGO_ENABLED=0 $(GO) run github.com/rhysd/actionlint/cmd/actionlint@v1.7.12

.PHONY: openapi
openapi: ## regenerate node/server/openapi.yaml from the routes and their types
	@document=$$(CGO_ENABLED=0 $(GO) run ./lab/openapi) && printf '%s\n' "$$document" >node/server/openapi.yaml

.PHONY: reference
reference: openapi ## regenerate docs/reference from the commands, manifest fields, settings and routes
	@CGO_ENABLED=0 $(GO) test ./cmd/pgctl -count=1 -run '^TestReference$$' -update

.PHONY: fixtures
fixtures: ## record the stable formats as this build writes them, before a release: RELEASE=0.2.0
	@[ -n "$(RELEASE)" ] && [ "$(RELEASE)" != 0.1.0 ] && [ -z "$$(git tag -l 'v$(RELEASE)')" ] || \
		{ echo "error: RELEASE must be a version after 0.1.0 that has no tag yet" >&2; exit 1; }
	@CGO_ENABLED=0 $(GO) test $$(git grep -l '^func TestStableFormat' -- '*_test.go' | sed 's|\(.*\)/.*|./\1|') \
		-count=1 -run '^TestStableFormat$$' -fixtures $(RELEASE)

.PHONY: format
format: ## format all Go files
	@$(TOOL) golangci-lint fmt

.PHONY: lab
lab: build ## boot several real hosts on this machine (root; see lab/DESIGN.md)
	CGO_ENABLED=0 $(GO) build -o bin/lab ./lab/cmd/lab
	@scripts/install-lab && bin/lab up && bin/lab status

.PHONY: lab-test
lab-test: ## run all fault scenarios on lab hosts (over an hour); PGCTL_LAB selects some
	@scripts/install-lab clients && deps="$${PGCTL_TEST_POSTGRES:-$$(scripts/install-test-deps)}" && \
		PGCTL_TEST_POSTGRES="$$deps" PGCTL_LAB="$${PGCTL_LAB:-all}" $(GO) test ./lab/scenario -count=1 -v -timeout 3h

.PHONY: vagrant-test
vagrant-test: ## run power loss, watchdog, LVM and NFS on three virtual machines (root; see lab/DESIGN.md)
	@scripts/test-vagrant

.PHONY: bench
bench: ## run the benchmark NAME, or list the names (docs/benchmarks.md)
	@scripts/bench $(NAME)

.PHONY: screenshots
screenshots: ## take the pictures in docs/images again after MINUTES (15) of load; run make test first
	@PGCTL_SCREENSHOTS=$(CURDIR)/docs/images $(GO) test ./lab/e2e -count=1 -timeout 1h -run '^TestDocumentationImages$$'

.PHONY: fuzz
fuzz: ## run every fuzz target for FUZZTIME (10s)
	@scripts/fuzz $(FUZZTIME)

.PHONY: sim
sim: ## run the failover simulator with random faults: SEEDS=2000 FROM=1
	@$(GO) run ./node/ha/sim/cmd -seeds $(SEEDS) -from $(FROM)

.PHONY: explore
explore: ## model-check small configurations of the failover protocol
	@$(GO) run ./node/ha/sim/explore/cmd

.PHONY: mutations
mutations: ## inject known bugs into the failover protocol and verify that each is caught
	@$(GO) run ./node/ha/sim/mutation/overlay run ./node/ha/sim/mutations $(MUTATIONFLAGS)

.PHONY: pam-module
pam-module: ## rebuild the checked-in PAM module after changing its C source
	@scripts/build-pam-module

.PHONY: packages
packages: ## build dist/*.deb and dist/*.rpm: ARCHS="amd64 arm64"
	@VERSION="$(VERSION)" scripts/packages

.PHONY: release
release: ## build the binaries, packages, SBOMs and SHA256SUMS in an empty dist/
	@[ -z "$$(git status --porcelain)" ] || { echo "error: commit your changes before a release" >&2; exit 1; }
	rm -rf dist
	@$(MAKE) --no-print-directory packages
	@scripts/lint-packages
	@VERSION="$(VERSION)" scripts/sbom
	cd dist && sha256sum pgctl* >SHA256SUMS

.PHONY: vulncheck
vulncheck: ## check the dependencies against the Go vulnerability database (needs the internet)
	@$(TOOL) govulncheck ./cmd/...

.PHONY: clean
clean: ## remove the build output
	rm -rf bin dist
