# `make` lists the targets. On a fresh Debian 12 with Go, make and apt, `make demo` and `make test`
# install their other dependencies.

GO      ?= go
VERSION ?= $(shell git describe --tags --always --dirty 2>/dev/null || echo unknown)
FUZZTIME ?= 10s
SEEDS   ?= 2000
FROM    ?= 1
TOOL    := CGO_ENABLED=0 $(GO) tool -modfile=scripts/tools/go.mod

export GO
# All builds use the same flags, so that they share the build cache.
export GOFLAGS := $(GOFLAGS) -buildvcs=false -trimpath

.PHONY: help
help: ## list the targets
	@awk -F ':.*## ' '/^[a-z-]+:.*## / { printf "  make %-15s %s\n", $$1, $$2 }' $(MAKEFILE_LIST)

.PHONY: build
build: ## build bin/pgctl, one static binary
	CGO_ENABLED=0 $(GO) build -ldflags '-s -w -X main.release=$(VERSION)' -o bin/pgctl ./cmd/pgctl

.PHONY: demo
demo: ## start three hosts on this machine, kill the primary, verify that no row is lost
	@scripts/install-postgres
	@$(MAKE) --no-print-directory build
	bin/pgctl dev demo

.PHONY: check
check: ## run the static checks and the tests that need no server
	@scripts/test lint pure unit

.PHONY: test
test: ## install the test dependencies, then run check and the tests with real servers
	@[ "$$(id -u)" != 0 ] || scripts/install-lab
	@scripts/install-drivers
	@bins=$$(scripts/install-test-deps) && PGCTL_TEST_POSTGRES="$$bins" \
		scripts/test lint pure unit mutations facts integration e2e hosts

.PHONY: test-fresh
test-fresh: ## run demo and test on a clone of HEAD in a minimal Debian 12 container
	@scripts/test-fresh

.PHONY: facts
facts: ## test the PostgreSQL behavior that the protocol relies on; prints a table
	@deps="$${PGCTL_TEST_POSTGRES:-$$(scripts/install-test-deps)}" && PGCTL_TEST_POSTGRES="$$deps" scripts/facts

.PHONY: test-backup
test-backup: ## test point-in-time recovery with every kind of repository, on the oldest and newest PostgreSQL
	@deps="$${PGCTL_TEST_POSTGRES:-$$(scripts/install-test-deps)}" && PGCTL_TEST_POSTGRES="$$deps" \
		$(GO) test -count=1 -timeout 30m ./lab/e2e -run Restore

.PHONY: test-lvm
test-lvm: ## test volumes on LVM, in a QEMU guest with Debian's kernel
	@scripts/test-lvm

.PHONY: test-import
test-import: ## test imports and standby clusters with Patroni and with faults
	@scripts/install-postgres
	@bin=$$(scripts/install-patroni) && PGCTL_TEST_PATRONI="$$bin" \
		$(GO) test -count=1 -timeout 30m ./lab/e2e -run '^Test(Import|Standby(Faults|Maintenance|Of|Diverges|Leaves))'

.PHONY: test-upgrade
test-upgrade: ## test major version upgrades with faults in each phase (5 minutes; needs PostgreSQL 16 and 18)
	@deps="$${PGCTL_TEST_POSTGRES:-$$(scripts/install-test-deps)}" && PGCTL_TEST_POSTGRES="$$deps" \
		$(GO) test -count=1 -timeout 30m ./lab/e2e -run MajorUpgrade

.PHONY: lint
lint: ## run the static checks
	@nice scripts/lint

.PHONY: format
format: ## format all Go files
	@$(TOOL) golangci-lint fmt

.PHONY: lab
lab: build ## boot several real hosts on this machine (root; see lab/DESIGN.md)
	CGO_ENABLED=0 $(GO) build -o bin/lab ./lab/cmd/lab
	@scripts/install-lab && bin/lab up && bin/lab status

.PHONY: lab-test
lab-test: ## run all fault scenarios on lab hosts (about an hour); PGCTL_LAB selects some
	@scripts/install-lab clients && deps="$${PGCTL_TEST_POSTGRES:-$$(scripts/install-test-deps)}" && \
		PGCTL_TEST_POSTGRES="$$deps" PGCTL_LAB="$${PGCTL_LAB:-all}" $(GO) test ./lab/scenario -count=1 -v -timeout 3h

.PHONY: vagrant-test
vagrant-test: ## run TestJourney on six virtual machines (lab/Vagrantfile)
	@cd lab && vagrant validate && vagrant up && PGCTL_LAB=vagrant $(GO) test ./scenario -run TestJourney -count=1 -v -timeout 1h

.PHONY: bench-failover
bench-failover: build ## compare failover times with Patroni and pg_auto_failover (hours; docs/benchmarks.md)
	CGO_ENABLED=0 $(GO) build -o bin/compare ./lab/compare
	@scripts/install-lab && bin/compare $(BENCHFLAGS)

BASELINE ?= 370af65
SINGLE   := -systems pgctl -faults power,postmaster,switchover -times 5
.PHONY: bench-fleet
bench-fleet: build ## compare many clusters with BASELINE and plain PostgreSQL (root, 70 minutes; docs/benchmarks.md)
	@scripts/install-lab
	rm -rf bin/baseline-src && mkdir -p bin/baseline-src && git archive $(BASELINE) | tar -x -C bin/baseline-src
	CGO_ENABLED=0 $(GO) build -C bin/baseline-src -o ../baseline/ ./cmd/pgctl ./lab/compare && rm -rf bin/baseline-src
	CGO_ENABLED=0 $(GO) build -o bin/compare ./lab/compare
	PGCTL_LAB=fleet PGCTL_LAB_BASELINE=$(CURDIR)/bin/baseline/pgctl \
		$(GO) test ./lab/scenario -run 'TestFleet$$' -count=1 -v -timeout 2h
	bin/baseline/compare -pgctl bin/baseline/pgctl $(SINGLE)
	bin/compare $(SINGLE)
	CGO_ENABLED=0 $(GO) test ./node/daemon -run '^$$' -bench LeaderWith100Agents -benchtime 1x

.PHONY: bench-monitor
bench-monitor: ## compare pgview's CPU use with pg_activity, and measure its history (15 minutes; docs/benchmarks.md)
	@if command -v pg_activity >/dev/null; then scripts/install-postgres; else scripts/install-postgres pg-activity; fi
	CGO_ENABLED=0 $(GO) test ./monitor -run '^$$' -bench . -benchtime 1x -timeout 1h

.PHONY: bench-backup
bench-backup: ## compare backup, restore and WAL archiving with pgBackRest (5 minutes, 20 GB; docs/benchmarks.md)
	@if command -v pgbackrest >/dev/null; then scripts/install-postgres; else scripts/install-postgres pgbackrest; fi
	CGO_ENABLED=0 $(GO) test ./lab/e2e -run '^$$' -bench Backup -benchtime 1x -timeout 1h

.PHONY: bench-tuning
bench-tuning: ## compare tuned parameters with PostgreSQL's defaults under pgbench (4 minutes, 10 GB; docs/benchmarks.md)
	@scripts/install-postgres
	CGO_ENABLED=0 $(GO) test ./lab/e2e -run '^$$' -bench Tuning -benchtime 1x -timeout 1h

.PHONY: bench-import
bench-import: ## measure the pause of writes in the cutover of 1 GB (3 minutes, 10 GB; docs/benchmarks.md)
	@scripts/install-postgres
	CGO_ENABLED=0 $(GO) test ./lab/e2e -run '^$$' -bench Cutover -benchtime 1x -v -timeout 1h

.PHONY: bench-upgrade
bench-upgrade: ## compare a major upgrade's write pause with a bare pg_upgrade (4 minutes, 12 GB; docs/benchmarks.md)
	@deps="$${PGCTL_TEST_POSTGRES:-$$(scripts/install-test-deps)}" && PGCTL_TEST_POSTGRES="$$deps" CGO_ENABLED=0 \
		$(GO) test ./lab/e2e -run '^$$' -bench MajorUpgrade -benchtime 1x -timeout 1h

.PHONY: bench-clients
bench-clients: build ## measure what applications see of a failover (root, 15 minutes; docs/benchmarks.md)
	CGO_ENABLED=0 $(GO) build -o bin/compare ./lab/compare
	@scripts/install-lab clients && bin/compare -clients -times 3
	PGCTL_LAB='^(pooler: switchover under pgbench|virtual IP: (switchover|power loss of the primary))$$' \
		$(GO) test ./lab/scenario -run TestScenarios -count=3 -v -timeout 30m
	$(GO) test ./lab/e2e -run '^$$' -bench Discovery -benchtime 3x

.PHONY: bench-kubernetes
bench-kubernetes: ## measure how soon an EndpointSlice names a new primary (2 minutes; docs/benchmarks.md)
	@scripts/install-test-deps >/dev/null
	$(GO) test ./lab/e2e -run '^$$' -bench Kubernetes -benchtime 3x

.PHONY: bench-console
bench-console: ## compare creating a cluster in the console and with pgctl apply (1 minute; docs/benchmarks.md)
	@scripts/install-test-deps >/dev/null
	$(GO) test ./lab/e2e -run '^$$' -bench Console -benchtime 1x -count 3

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
release: ## build the binaries and packages in an empty dist/, with SHA256SUMS
	@[ -z "$$(git status --porcelain)" ] || { echo "error: commit your changes before a release" >&2; exit 1; }
	rm -rf dist
	@$(MAKE) --no-print-directory packages
	cd dist && sha256sum pgctl* >SHA256SUMS

.PHONY: vulncheck
vulncheck: ## check the dependencies against the Go vulnerability database (needs the internet)
	@$(TOOL) govulncheck ./cmd/...

.PHONY: clean
clean: ## remove the build output
	rm -rf bin dist
