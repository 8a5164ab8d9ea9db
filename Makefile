# `make help` lists the targets. Only Go is needed unless a target says otherwise.

# Programs, tests and tools share these flags, because Go compiles all dependencies again for each variant.
# Debug information costs a fifth of the compiler's time, and neither programs nor tests are linked with it.
export GOFLAGS += -trimpath -tags=hashicorpmetrics -gcflags=all=-dwarf=false
export CGO_ENABLED = 0
VERSION ?= $(shell sed -n 's/^const Version = "\(.*\)"/\1/p' internal/release/release.go)
# git archive writes the commit into internal/release/COMMIT.
COMMIT := $(shell grep -o '^[0-9a-f]\{12\}' internal/release/COMMIT || git describe --always --dirty=+ --abbrev=12 --exclude='*' 2>/dev/null)
LDFLAGS = -s -w -X main.version=$(VERSION) -X murder/internal/obs.commit=$(COMMIT)
# Nothing else of the checkout or the clock goes into a program, so two builds of one commit are identical.
BUILD = go build -buildvcs=false -ldflags '$(LDFLAGS)'
PREFIX ?= /usr/local
DIST ?= dist
ARCHES ?= amd64 arm64
FUZZTIME ?= 30s
MAILBOXES ?= 5000000
MESSAGES ?= 100000
COUNT ?= 1
STRETCH ?= 4s
PARALLEL ?= 3
CONTAINER_TOOL ?= podman

# `make lint` runs go vet. Go cannot tell when a test of real processes is out of date, so results are never cached.
# test/ci runs go test and summarizes its failures.
TEST = go run ./test/ci -vet=off -count=1
TEST_CYRUS = $(TEST) -tags 'hashicorpmetrics cyrus'
# test/kit/simnet/locks.go needs this flag of the linker.
SIM_FLAGS = -ldflags=-checklinkname=0

# The race detector costs about ten times the CPU time. It skips the packages that start whole clusters, and those tests of
# fsm that do not have Concurrent in their names.
RACE = $(call longest_first,$(shell go list ./... | grep -vE '^murder/(cluster|cmd|fsm|test)(/|$$)') murder/test/ci)
NO_RACE = $(call longest_first,$(filter-out murder/test/ci,$(shell go list ./cluster/... ./cmd/... ./fsm/... ./test/...)))

# These packages start first, so that the others use the CPU time for which they wait.
LONGEST = $(addprefix murder/,proxy/imap internal/auth/sql test/ci test/process cluster test/moves test/upgrade test/conformance \
	test/chaos test/console test/surface)
longest_first = $(foreach p,$(LONGEST),$(filter $(p),$(1))) $(filter-out $(LONGEST),$(1))

# listed FILE: a pattern for -run or -skip that matches exactly the tests in the file.
listed = $(shell sed -n '/^Test/{s|/|$$/^|g;s/.*/^&$$/p;}' $(1) | paste -sd '|' -)
NO_RACE_SUITES = ./internal/auth/ ./internal/config/cyrusimport/ ./internal/cyrusconf/merge/ ./internal/mailrepo/ ./lmtp/ ./mupdate/ ./proxy/imap/
NO_RACE_TESTS = $(call listed,test/ci/norace.txt)
SLOW_SUITES = ./cluster/ ./cluster/pairs/syncrep/ ./test/moves/ ./test/process/ ./test/upgrade/
SLOW_TESTS = $(call listed,test/ci/slow.txt)
UPGRADE_SUITES = ./test/upgrade/
UPGRADE_TESTS = $(call listed,test/ci/upgrade.txt)
SHORT_SUITES = ./test/moves/ ./test/delivery/ ./test/cyrus/ ./test/differential/ ./test/operations/
SHORT_TESTS = $(call listed,test/ci/cyrus.txt)

# Packages with tests against real Cyrus. test/install and test/operations have their own targets.
CYRUS = $(filter-out ./test/install/ ./test/operations/,$(sort $(dir $(shell grep -rlE --include='*_test.go' '^//go:build .*cyrus' ./test))))
# Their tests without a build tag, which `make test` has run.
UNTAGGED = $(shell grep -L '^//go:build' $(CYRUS:%=%*_test.go) | xargs sed -n 's/^func \(Test[A-Za-z0-9_]*\).*/\1/p' | grep -vx TestMain | paste -sd '|')

# The tests that run on every Cyrus release.
RELEASE_SUITES = ./test/cyrus/ ./test/imapcyrus/ ./test/delivery/ ./test/moves/
RELEASE_TESTS = $(call listed,test/releases/tests.txt)
CYRUS_RELEASE ?= 3.10
DURABLE_RELEASES ?= 3.10
PAIR_RELEASES ?= 3.6 3.10
ANSIBLE_TESTS = ^TestAnsible(Follows.*|Values)?$$
BY_HAND_TESTS = ^Test(FiveHostsByHand|Join.*|Leave)$$
INSTALL_TESTS = $(ANSIBLE_TESTS)|$(BY_HAND_TESTS)

# What the tests with real Cyrus and real clients need from Debian.
DEBIAN = cyrus-imapd cyrus-murder cyrus-pop3d cyrus-clients cyrus-admin sasl2-bin libsasl2-modules \
	libsasl2-modules-db swaks curl python3 util-linux isync offlineimap3 neomutt bsdutils \
	postfix fetchmail mpop getmail6 sieve-connect cyrus-nntpd tin libgnutls-dane0 libidn12 libspf2-2 \
	slapd postgresql mariadb-server pgbouncer krb5-kdc krb5-admin-server krb5-user libsasl2-modules-gssapi-mit \
	iproute2 strace openssl procps mmdebstrap haproxy nftables cyrus-replication cyrus-caldav python3-caldav vdirsyncer chromium \
	ipmitool openipmi libvirt-clients python3-pexpect python3-pycurl btrfs-progs xfsprogs age zstd jq

# Debian lets Exim stand beside no other MTA, so it is unpacked, not installed.
# Only the heavy build has the dovecot driver.
EXIM = bin/exim/usr/share/doc/exim4-daemon-heavy
# fence-agents depends on the SDKs of several clouds, so it is unpacked too. The tested agents need only pexpect and pycurl.
FENCE_AGENTS = bin/fence-agents/usr/sbin/fence_dummy
PROMTOOL = bin/prometheus/usr/bin/promtool

.PHONY: help build demo demo-once site site-check site-images mail-image test test-upgrade test-sim test-planted test-slow test-long surface test-deps missing-deps test-cyrus test-cyrus-short test-release test-mixed test-releases test-operations test-outages test-durable test-unattended test-partitions test-pairs test-ad test-migration test-install test-image test-platforms test-alerts test-chaos test-noloss bench bench-paths bench-map fuzz lint lint-ansible vulncheck docs man install package image check check-full clean

build: ## bin/murderd and bin/murderctl, static, with the version in them
	$(BUILD) -o bin/ ./cmd/...

help: ## this list
	@sed -n 's/^\([a-z-]*\):[^#]*## /\1\t/p' Makefile | expand -t 18

demo: build ## a cluster on this machine, with a guided tour
	@d=$$(mktemp -d) && bin/murderd dev --dir "$$d" --tour; s=$$?; rm -rf "$$d"; exit $$s

demo-once: build ## the tour alone: fails unless every step is as promised
	@d=$$(mktemp -d) && bin/murderd dev --dir "$$d" --tour --once; s=$$?; rm -rf "$$d"; exit $$s

site: site-images ## a whole mail site in containers: real Cyrus, Postfix, the console; needs Docker Compose
	@docker tag murder:$(VERSION) murder:site
	@deploy/compose/site up

# On Debian it also puts the dashboard's queries to a real Prometheus.
site-check: site-images $(if $(shell command -v apt-get),$(PROMTOOL)) ## start a separate site, send mail, move a user, kill the leader, and remove it; needs Docker Compose
	MURDER_SITE=murder:$(VERSION) $(TEST) -v -timeout $(if $(MURDER_LONG),45m,15m) ./test/site/

site-images:
	@docker info >/dev/null || { echo "The site needs Docker, and permission to use it."; exit 1; }
	@$(MAKE) -s -j 2 image mail-image CONTAINER_TOOL=docker

mail-image:
	@deploy/compose/mail-image

test: ## the quick tests, which need only Go; with the race detector if there is a C compiler
	@if CGO_ENABLED=1 go build -race runtime/race 2>/dev/null; then cgo=1 race=-race; else cgo=0 race=; \
		echo "Skipping the race detector: it needs a C compiler and a 64-bit system. All tests still run."; fi; \
	status=0; export MURDER_THIS_TREE_ONLY=1 GORACE="atexit_sleep_ms=0 $$GORACE"; \
	CGO_ENABLED=$$cgo $(TEST) $$race -timeout 5m -p 4 -skip '$(NO_RACE_TESTS)' $(RACE) || status=1; \
	$(TEST) -timeout 5m -run '$(NO_RACE_TESTS)' $(NO_RACE_SUITES) || status=1; \
	CGO_ENABLED=$$cgo $(TEST) $$race -timeout 5m -run Concurrent ./fsm/ || status=1; \
	$(TEST) -timeout 10m -run '^TestProgramsBuild$$' ./test/upgrade/ || status=1; \
	$(TEST) -timeout 8m -p 3 -skip '^Test(Programs|Releases)Build$$|$(UPGRADE_TESTS)|$(SLOW_TESTS)' $(NO_RACE) || status=1; \
	exit $$status

test-upgrade: ## upgrades from earlier releases, which it builds; needs the Git history
	@status=0; \
	$(TEST) -timeout 20m -run '^TestReleasesBuild$$' ./test/upgrade/ || status=1; \
	$(TEST) -timeout 5m -run '$(UPGRADE_TESTS)' -skip '$(SLOW_TESTS)' $(UPGRADE_SUITES) || status=1; \
	exit $$status

test-sim: ## the random operations in simulated time, on a model of Cyrus; SOAK=60m: new seeds for so long, SEED=N: one seed
	MURDER_SOAK=$(SOAK) MURDER_SEED=$(SEED) $(TEST) -tags 'hashicorpmetrics sim' $(SIM_FLAGS) -timeout 0 \
		$(if $(SOAK)$(SEED),-v -run '^TestSimulatedSeeds$$',-run '^TestSimulated') ./test/operations/

test-planted: ## how soon new simulated seeds find ten planted faults; RUN=NAME: only one
	MURDER_LONG=1 $(TEST) -tags 'hashicorpmetrics sim' $(SIM_FLAGS) -timeout 0 -v -run '^TestFindsPlantedFaults$$/$(RUN)' ./test/operations/

test-slow: ## the slow matrices that need only Go: upgrades in every order, downgrades, drains, slow links
	$(TEST) -timeout 20m -p 2 -run '$(SLOW_TESTS)' $(SLOW_SUITES)

test-long: ## the long forms of the tests, several hours; needs root and test-deps
	MURDER_LONG=1 $(TEST) -p 1 -timeout 30m ./...
	MURDER_LONG=1 $(TEST_CYRUS) -p 1 -timeout 3h $(CYRUS) ./test/operations/
	MURDER_LONG=1 $(MAKE) site-check
	$(MAKE) test-migration
	$(MAKE) test-chaos SOAK=10m

surface: ## add what is new to the list of what every later release keeps; for a release also RELEASE=VERSION
	go test -count=1 ./test/surface -write $(if $(RELEASE),-release $(RELEASE))

test-deps: ## Debian packages for test-cyrus; needs root
	apt-get install -y -qq --no-install-recommends $(DEBIAN)
	@$(MAKE) $(EXIM) $(FENCE_AGENTS)

# unpack PACKAGE DIRECTORY: of Debian, without installing it.
unpack = @d=$$(mktemp -d) && chmod 755 $$d && (cd $$d && apt-get download -qq $(1)) && \
	mkdir -p $(2) && dpkg -x $$d/*.deb $(2) && rm -rf $$d

$(EXIM):
	$(call unpack,exim4-daemon-heavy,bin/exim)

$(FENCE_AGENTS):
	$(call unpack,fence-agents,bin/fence-agents)

missing-deps:
	@if [ "$$(id -u)" = 0 ] && command -v apt-get >/dev/null && \
		! { [ -e $(EXIM) ] && [ -e $(FENCE_AGENTS) ] && dpkg -s $(DEBIAN) >/dev/null 2>&1; }; then $(MAKE) test-deps; fi

test-cyrus-short: missing-deps ## CI's tests against real Cyrus, Postfix and Exim; needs root, which installs what is missing
	MURDER_RELEASES=0 $(TEST_CYRUS) -timeout 6m -p 2 -run '$(SHORT_TESTS)' $(SHORT_SUITES)

# test/cyrus runs alone: Cyrus's own frontend fails on an overloaded machine. test/moves keeps all CPUs busy by itself.
test-cyrus: ALONE = ./test/cyrus/ ./test/moves/
test-cyrus: missing-deps ## all tests against real Cyrus, MTAs, directories and clients; needs root, which installs what is missing
	@{ command -v age && command -v zstd; } >/dev/null || apt-get install -y -qq --no-install-recommends age zstd
	$(TEST_CYRUS) -timeout 60m -p 1 -skip '^($(UNTAGGED))$$' $(ALONE); status=$$?; \
	$(TEST_CYRUS) -timeout 40m -p 2 -skip '^($(UNTAGGED)|TestPairSeeds|TestPairScripts)$$' $(filter-out $(ALONE),$(CYRUS)) && exit $$status

test-release: ## the core tests on CYRUS_RELEASE (3.10), which is unpacked at its first use; RUN=. for the whole suites; needs root and test-deps
	MURDER_CYRUS=$(CYRUS_RELEASE) $(TEST_CYRUS) -timeout 30m -p 1 -run '$(or $(RUN),$(RELEASE_TESTS))' $(RELEASE_SUITES)

test-mixed: ## the tests with Release in their names, which choose their own releases of Cyrus; needs root and test-deps
	MURDER_RELEASES=1 $(TEST_CYRUS) -timeout 30m -p 1 -run Release -skip '^($(UNTAGGED))$$' $(CYRUS)

test-operations: ## random operations and faults on real Cyrus; SOAK=60m: new seeds for so long, SEED=N: one seed; needs root and test-deps
	MURDER_SOAK=$(SOAK) MURDER_SEED=$(SEED) $(TEST) -tags 'hashicorpmetrics cyrus sim' $(SIM_FLAGS) -timeout 0 \
		$(if $(SOAK)$(SEED),-v -run '^TestSeeds$$',-run '$(RUN)') -skip '^TestOutages$$|^TestDurable|^TestUnattended|^TestSimulated|^TestFindsPlanted' ./test/operations/

test-outages: ## each coordinator off, hung and cut off under load, on CYRUS_RELEASE (3.10); needs root and test-deps
	MURDER_CYRUS=$(CYRUS_RELEASE) $(TEST_CYRUS) -timeout 25m -v -run '^TestOutages$$' -skip '$(SKIP)' ./test/operations/

test-durable: ## synchronous replication loses and duplicates nothing in KILLS (50) kills or with a whole zone, on DURABLE_RELEASES (3.10); needs root and test-deps
	@status=0; for release in $(DURABLE_RELEASES); do echo "Cyrus $$release"; \
		MURDER_CYRUS=$$release MURDER_KILLS=$(KILLS) $(TEST_CYRUS) -timeout 75m -v -run '^TestDurable$(RUN)' ./test/operations/ || status=1; done; exit $$status

test-unattended: ## hosts and zones fail over and rejoin without an operator, on DURABLE_RELEASES (3.10); SOAK=60m: random gray failures, or RUN=SlowDisk, for so long; needs root and test-deps
	@status=0; for release in $(DURABLE_RELEASES); do echo "Cyrus $$release"; \
		MURDER_CYRUS=$$release MURDER_SOAK=$(SOAK) MURDER_SEED=$(SEED) $(TEST_CYRUS) -timeout 0 -v \
			-run '^TestUnattended$(or $(RUN),$(if $(SOAK)$(SEED),Seeds,(SlowDisk|Postfix)?))$$' ./test/operations/ || status=1; done; exit $$status

test-partitions: ## the same in simulated time, and random partitions, bad links and hangs; SOAK=60m: new seeds of each for so long, SEED=N: one seed
	MURDER_SOAK=$(SOAK) MURDER_SEED=$(SEED) $(TEST) -tags 'hashicorpmetrics sim' $(SIM_FLAGS) -timeout 0 -v \
		-run '^TestUnattended$(or $(RUN),$(if $(SOAK)$(SEED),(Partitions|BadLinks|GrayFailures)))' ./test/operations/

test-pairs: ## random user commands do not stop a synchronous pair, on PAIR_RELEASES (3.6 3.10); SOAK=20m: new seeds for so long on each, SEED=N: one seed; needs root and test-deps
	@status=0; for release in $(PAIR_RELEASES); do echo "Cyrus $$release"; \
		MURDER_CYRUS=$$release MURDER_SOAK=$(SOAK) MURDER_SEED=$(SEED) $(TEST_CYRUS) -timeout 0 -v \
		-run '^TestPair$(if $(SOAK)$(SEED),Seeds,$(if $(MURDER_SCRIPT),Scripts))' ./test/differential/ || status=1; done; exit $$status

# Samba's LDAP ports are fixed, so the test gets a network namespace with nothing but loopback. Go cannot download the
# programs' modules there, so they are built first.
test-ad: build ## the Active Directory examples against a Samba domain controller; needs root, installs Samba and starts no service
	test/signon/install-samba
	MURDER_AD=1 $(TEST_CYRUS) -run '^TestSamba' -exec "unshare --net sh -c 'ip link set lo up && exec \"\$$0\" \"\$$@\"'" ./test/signon/

test-migration: ## all tests of the migration from Cyrus Murder and back; RUN=NAME, COUNT=N, PARALLEL=3 at a time, STRETCH=4s of load between two steps; needs root and test-deps
	MURDER_REQUIRE_CYRUS=1 MURDER_MIGRATION=$(STRETCH) go test -count=$(COUNT) -parallel $(PARALLEL) -timeout 0 -v \
		-tags 'hashicorpmetrics cyrus' -run '$(RUN)' ./test/migration/

test-alerts: $(PROMTOOL) ## does each alert fire when it should, and only then? needs Debian's promtool
	cd deploy/prometheus && $(abspath $(PROMTOOL)) check rules murder.rules.yml && $(abspath $(PROMTOOL)) test rules murder.test.yml

$(PROMTOOL):
	$(call unpack,prometheus,bin/prometheus)

# qemu-user recommends a package that would register it for the whole host.
test-platforms: ## the RPM in a scratch root, and the arm64 programs' tour under qemu-user; needs root, which installs both tools, and Linux 6.7
	@{ command -v rpm && command -v qemu-aarch64; } >/dev/null || apt-get install -y -qq --no-install-recommends rpm qemu-user
	rm -rf bin/platforms
	$(MAKE) package DIST=bin/platforms
	test/platforms/rpm bin/platforms
	test/platforms/arm64 bin/platforms

test-image: image ## mail through the container image, with nothing that it could write to but its volume; needs Docker
	MURDER_IMAGE=murder:$(VERSION) $(TEST) ./test/image/

# Ansible finds a collection only in a directory with its name.
lint-ansible: ## ansible-lint on deploy/ansible; as root on Debian, it installs that
	@command -v ansible-lint >/dev/null || apt-get install -y -qq --no-install-recommends ansible-lint
	@d=$$(mktemp -d) && trap 'rm -rf "$$d"' EXIT && mkdir -p $$d/ansible_collections/murder && cd $$d/ansible_collections/murder && \
	cp -r '$(CURDIR)/deploy/ansible' cluster && cd cluster && ANSIBLE_COLLECTIONS_PATH=$$d LC_ALL=C.UTF-8 ansible-lint --strict

test-install: lint-ansible ## installed as the pages say, on machines with systemd; RUN=. adds two data centres, a power cut and upgrades; needs root and Docker
	$(TEST_CYRUS) -v -timeout 150m -run '$(or $(RUN),$(INSTALL_TESTS))' -skip '$(SKIP)' ./test/install/

test-chaos: ## real processes under faults, their histories checked for linearizability: a fixed set; root for networks and full disks; SOAK=60m: one storm for so long
	@[ "$$(id -u)" = 0 ] || echo "Not root: no network is cut, and no disk is filled."
	MURDER_CHAOS=1 MURDER_SOAK=$(SOAK) $(TEST) -v $(if $(SOAK),-timeout 0 -run Storm,-timeout 14m -skip '^TestHistory$$') ./test/chaos/

test-noloss: ## mail under kills of everything, until each message is where it belongs; MESSAGES=N, SEED=N; root and test-deps
	MURDER_REQUIRE_CYRUS=1 MURDER_MESSAGES=$(MESSAGES) MURDER_SEED=$(SEED) go test -count=1 -timeout 0 -v \
		-tags 'hashicorpmetrics cyrus' -run '^TestNothingIsLost$$' ./test/delivery/

bench: ## benchmarks, each answering a question; beside Cyrus where it is installed
	go test -run '^$$' -bench . -benchtime 2s ./fsm/... ./cluster/ ./mupdate/... ./lmtp/... ./proxy/... ./test/bench/... ./test/conformance/

bench-paths: ## a table of everything that users wait for, as root; ROWS=small/LIST selects rows, and SEED other inputs
	go test -run '^$$' -bench '^BenchmarkPaths$$/$(ROWS)' -timeout 0 ./test/bench $(if $(SEED),-paths.seed $(SEED))

bench-map: ## what a map of MAILBOXES (5000000) needs: memory for each, seconds to load it, to keep it, to read it back
	go test -run '^$$' -bench '^BenchmarkMap$$' -benchtime 1x -timeout 60m ./fsm/ -mailboxes $(MAILBOXES)

fuzz: ## every fuzz target for FUZZTIME
	@for p in $$(go list ./...); do for t in $$(go test -list '^Fuzz' $$p | grep '^Fuzz'); do \
		echo "$$p $$t"; go test -run '^$$' -fuzz "^$$t$$" -fuzztime $(FUZZTIME) $$p || exit 1; done; done

GOLANGCI = bin/tools/golangci-lint
GOVULNCHECK = bin/tools/govulncheck
$(GOLANGCI) $(GOVULNCHECK): bin/tools/%: deploy/tools/%/go.mod
	go build -C $(<D) -o $(CURDIR)/bin/tools/ tool

lint: $(GOLANGCI) ## gofmt, vet of every variant, go.mod tidy; golangci-lint on what is new (.golangci.yml)
	@bad=$$(gofmt -l .); [ -z "$$bad" ] || { echo "not gofmt'ed: $$bad"; exit 1; }
	.ci/vet
	go mod tidy -diff
	@base=$$(sed -n 's/^ *new-from-rev: //p' .golangci.yml); if git cat-file -e $$base; then $(GOLANGCI) run; \
	elif [ "$$(git rev-parse --is-shallow-repository)" = false ]; then echo "correct new-from-rev in .golangci.yml: no commit $$base"; exit 1; \
	else echo "SKIPPED golangci-lint: it needs the Git history (git fetch --unshallow)" | tee -a $${MURDER_SUMMARY:-/dev/null}; fi

# Not in CI: it needs the network, and its result changes without a commit.
vulncheck: $(GOVULNCHECK) ## known vulnerabilities in Go and the modules that PACKAGES (./cmd/...) call; needs the network, or VULNDB=file:///DIR
	$(GOVULNCHECK) -tags hashicorpmetrics $(if $(VULNDB),-db '$(VULNDB)') $(or $(PACKAGES),./cmd/...)

docs: man ## the generated pages of docs/reference and docs/runbooks; man pages and shell completion in docs/generated
	bin/murderd config reference --brief >docs/reference/config.md
	bin/murderd metrics-reference >docs/reference/metrics.md
	bin/murderd imap-verbs >docs/reference/imap-verbs.md
	bin/murderd admin-api >docs/reference/admin-api.md
	bin/murderd admin-api --openapi >docs/reference/openapi.json
	deploy/prometheus/page >docs/runbooks/alerts.md

man: build ## man pages and shell completion, in docs/generated
	@bin/murderd docs docs/generated
	@bin/murderctl docs docs/generated

install: ## all files below PREFIX (/usr/local), of which DESTDIR is the root; without Go what was built before
	@if command -v go >/dev/null; then $(MAKE) -s man; fi
	deploy/install '$(DESTDIR)' '$(PREFIX)'

package: man ## .deb, .rpm, .tar.gz and SHA256SUMS in DIST (dist) for this host's architecture, and in DIST/ARCH for the other ARCHES
	go build -C deploy/tools/nfpm -o ../../../bin/tools/ tool
	@for arch in $(ARCHES); do GOOS=linux GOARCH=$$arch $(BUILD) -o bin/$$arch/ ./cmd/... && \
		deploy/package/build $(VERSION) $$arch $(DIST) || exit 1; done

image: build ## container image murder:VERSION, and a file in DIST for docker load; needs podman or docker
	@mkdir -p $(DIST) bin/image/var/lib/murder bin/image/run/murder bin/image/tmp && chmod 1777 bin/image/run/murder bin/image/tmp
	@tool=$$(command -v $(CONTAINER_TOOL) || command -v docker) || { echo "make image needs podman or docker"; exit 1; }; \
	"$$tool" build -q --build-arg VERSION=$(VERSION) -t murder:$(VERSION) -f deploy/Containerfile . && \
	"$$tool" save murder:$(VERSION) | gzip >$(DIST)/murder_$(VERSION)_image.tar.gz

check: ## exactly what CI runs; PARTS='lint test' runs only those
	@.ci/run $(PARTS)

check-full: ## check, and the suites with Cyrus 3.10, containers, packages and faults; skips what has passed; takes PARTS; needs root and Docker
	@.ci/run --full $(PARTS)

test-releases: ## what check-full leaves out: other releases of Cyrus and Debian, more kept scripts and installations; skips what has passed; takes PARTS; needs root, test-deps and Docker
	@.ci/run --releases $(PARTS)

# The parts of .ci/run that are named TARGET@PIECE. First those of check-full.
piece = $(lastword $(subst @, ,$@))
TEST_INSTALL = $(TEST_CYRUS) -v -timeout 55m

test-durable@prefer test-durable@require:
	$(MAKE) test-durable RUN=Kills/$(piece)
test-durable@zone:
	$(MAKE) test-durable RUN=ZoneLoss
test-install@ansible: lint-ansible
	$(TEST_INSTALL) -run '$(ANSIBLE_TESTS)' ./test/install/
test-install@by-hand:
	$(TEST_INSTALL) -run '$(BY_HAND_TESTS)' ./test/install/

# Those of test-releases repeat nothing of check-full, and give other releases only the tests whose result depends on the release.
test-release@3.2 test-release@3.12:
	$(MAKE) test-release CYRUS_RELEASE=$(piece)
test-durable@3.6 test-durable@3.12:
	$(MAKE) test-durable DURABLE_RELEASES=$(piece) RUN=Kills KILLS=10
test-unattended@3.12:
	MURDER_RELEASES=1 $(MAKE) test-unattended DURABLE_RELEASES=3.12 RUN='(SlowDisk)?'
test-pairs@3.12:
	$(MAKE) test-pairs PAIR_RELEASES=3.12
# Behind its agent, Cyrus sees each of these faults as a closed connection.
test-outages@3.6:
	$(MAKE) test-outages CYRUS_RELEASE=3.6 SKIP='TestOutages/agents/(hung|cut)'
test-operations@scripts:
	MURDER_RELEASES=1 $(MAKE) test-operations RUN=Scripts
test-operations@early:
	MURDER_RELEASES=1 $(MAKE) test-operations RUN=FindsEarly
test-install@empty-site:
	$(TEST_INSTALL) -run '^TestAnsibleEmptySite$$' ./test/install/
test-install@data-centres:
	$(TEST_INSTALL) -run '^TestAnsibleTwoDataCentres$$' ./test/install/
test-install@rest:
	$(TEST_INSTALL) -skip '$(INSTALL_TESTS)|^TestAnsible(EmptySite|TwoDataCentres)$$' ./test/install/
test-install@ansible-12:
	MURDER_DEBIAN=bookworm $(TEST_INSTALL) -run '^TestAnsible$$' ./test/install/
test-install@by-hand-12:
	MURDER_DEBIAN=bookworm $(TEST_INSTALL) -run '$(BY_HAND_TESTS)' -skip FiveHosts ./test/install/

clean: ## remove what was built
	rm -rf bin dist docs/generated
