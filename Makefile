# One habit each; README.md says what they are for. Only Go is needed unless a target says more.
export GOFLAGS += -tags=hashicorpmetrics
VERSION ?= $(shell git describe --tags --always --dirty 2>/dev/null || echo devel)
LDFLAGS = -s -w -X main.version=$(VERSION)
PREFIX ?= /usr/local
DIST ?= dist
FUZZTIME ?= 30s
MAILBOXES ?= 5000000
MESSAGES ?= 100000
COUNT ?= 1
STRETCH ?= 4s
PARALLEL ?= 3

# Packages that talk to many goroutines at once and are cheap enough to run with the race detector.
RACE = ./fsm/... ./mupdate/... ./lmtp/... ./proxy/... ./internal/...

# What the stories with real Cyrus and real clients need from Debian.
DEBIAN = cyrus-imapd cyrus-murder cyrus-pop3d cyrus-clients cyrus-admin sasl2-bin libsasl2-modules \
	libsasl2-modules-db swaks curl python3 util-linux isync offlineimap3 neomutt bsdutils \
	postfix fetchmail mpop getmail6 sieve-connect cyrus-nntpd tin libgnutls-dane0 libidn12 \
	slapd postgresql mariadb-server pgbouncer krb5-kdc krb5-admin-server krb5-user libsasl2-modules-gssapi-mit \
	iproute2 openssl procps mmdebstrap haproxy nftables

# Debian lets Exim stand beside no other MTA, so it is unpacked, not installed.
EXIM = bin/exim/usr/sbin/exim4
PROMTOOL = bin/prometheus/usr/bin/promtool

.PHONY: help build demo demo-once test surface test-deps test-cyrus test-migration test-install test-image test-alerts test-chaos test-noloss bench bench-map fuzz lint docs man install package image check check-rest clean

build: ## bin/murderd and bin/murderctl, static, with the version in them
	CGO_ENABLED=0 go build -trimpath -ldflags '$(LDFLAGS)' -o bin/ ./cmd/...

help: ## this list
	@sed -n 's/^\([a-z-]*\):[^#]*## /\1\t/p' Makefile | expand -t 14

demo: build ## a cluster on this machine, with a guided tour
	@d=$$(mktemp -d) && bin/murderd dev --dir "$$d" --tour; s=$$?; rm -rf "$$d"; exit $$s

demo-once: build ## the tour alone: fails unless every step is as promised
	@d=$$(mktemp -d) && bin/murderd dev --dir "$$d" --tour --once; s=$$?; rm -rf "$$d"; exit $$s

test: ## unit, property, transcript, in-process cluster and real-process tests
	go test -race $(RACE)
	go test ./cmd/...
	go test -p 1 ./cluster/... ./test/... # whole clusters: one package at a time

surface: ## add what is new to the list of what every later release keeps; for a release also RELEASE=VERSION
	go test -count=1 ./test/surface -write $(if $(RELEASE),-release $(RELEASE))

test-deps: ## Debian packages for test-cyrus; needs root
	apt-get install -y -qq --no-install-recommends $(DEBIAN)
	@$(MAKE) $(EXIM)

# unpack PACKAGE DIRECTORY: of Debian, without installing it.
unpack = @d=$$(mktemp -d) && chmod 755 $$d && (cd $$d && apt-get download -qq $(1)) && \
	mkdir -p $(2) && dpkg -x $$d/*.deb $(2) && rm -rf $$d

$(EXIM):
	$(call unpack,exim4-daemon-light,bin/exim)

test-cyrus: build ## the same stories against real Cyrus; needs root, which installs what is missing
	@if [ "$$(id -u)" = 0 ] && command -v apt-get >/dev/null && \
		! { [ -e $(EXIM) ] && dpkg -s $(DEBIAN) >/dev/null 2>&1; }; then $(MAKE) test-deps; fi
	go test -count=1 -p 1 -timeout 15m -tags 'hashicorpmetrics cyrus' ./test/cyrus/... ./test/imapcyrus/... \
		./test/delivery/... ./test/clients/... ./test/signon/ ./test/migration/

test-migration: build ## the move from a running Cyrus Murder and back, all stories; RUN=NAME, COUNT=N, PARALLEL=3 at a time, STRETCH=4s of load between two steps; root and test-deps
	MURDER_REQUIRE_CYRUS=1 MURDER_MIGRATION=$(STRETCH) go test -count=$(COUNT) -parallel $(PARALLEL) -timeout 0 -v \
		-tags 'hashicorpmetrics cyrus' -run '$(RUN)' ./test/migration/

test-alerts: $(PROMTOOL) ## does each alert fire when it should, and only then? needs Debian's promtool
	cd deploy/prometheus && $(abspath $(PROMTOOL)) check rules murder.rules.yml && $(abspath $(PROMTOOL)) test rules murder.test.yml

$(PROMTOOL):
	$(call unpack,prometheus,bin/prometheus)

test-image: image ## mail through the container image, with nothing that it could write to but its volume; needs Docker
	MURDER_IMAGE=murder:$(VERSION) go test -count=1 ./test/image/

test-install: ## installed as the pages say, on machines with systemd, through a power cut and an upgrade; needs root and Docker
	go test -count=1 -v -timeout 30m -tags 'hashicorpmetrics cyrus' ./test/install/

test-chaos: ## real processes under faults, their histories checked for linearizability: a fixed set; root for networks and full disks; SOAK=60m: one storm for so long
	@[ "$$(id -u)" = 0 ] || echo "Not root: no network is cut, and no disk is filled."
	MURDER_CHAOS=1 MURDER_SOAK=$(SOAK) go test -count=1 -v $(if $(SOAK),-timeout 0 -run Storm,-timeout 10m -skip '^TestHistory$$') ./test/chaos/

test-noloss: build ## mail under kills of everything, until each message is where it belongs; MESSAGES=N, SEED=N; root and test-deps
	MURDER_REQUIRE_CYRUS=1 MURDER_MESSAGES=$(MESSAGES) MURDER_SEED=$(SEED) go test -count=1 -timeout 0 -v \
		-tags 'hashicorpmetrics cyrus' -run '^TestNothingIsLost$$' ./test/delivery/

bench: ## benchmarks, each answering a question; beside Cyrus where it is installed
	go test -run '^$$' -bench . -benchtime 2s ./fsm/... ./cluster/ ./mupdate/... ./lmtp/... ./proxy/... ./test/bench/... ./test/conformance/

bench-map: ## what a map of MAILBOXES (5000000) needs: memory for each, seconds to load it, to keep it, to read it back
	go test -run '^$$' -bench '^BenchmarkMap$$' -benchtime 1x -timeout 60m ./fsm/ -mailboxes $(MAILBOXES)

fuzz: ## every fuzz target for FUZZTIME
	@for p in $$(go list ./...); do for t in $$(go test -list '^Fuzz' $$p | grep '^Fuzz'); do \
		echo "$$p $$t"; go test -run '^$$' -fuzz "^$$t$$" -fuzztime $(FUZZTIME) $$p || exit 1; done; done

# Built without our flags, so that one build serves all checkouts.
GOLANGCI = bin/tools/golangci-lint
$(GOLANGCI): deploy/tools/golangci-lint/go.mod
	GOFLAGS= go build -C $(<D) -o $(CURDIR)/bin/tools/ tool

lint: $(GOLANGCI) ## gofmt, vet of every variant, go.mod tidy; golangci-lint on what is new (.golangci.yml)
	@bad=$$(gofmt -l .); [ -z "$$bad" ] || { echo "not gofmt'ed: $$bad"; exit 1; }
	.ci/vet
	go mod tidy -diff
	@base=$$(sed -n 's/^ *new-from-rev: //p' .golangci.yml); if git cat-file -e $$base; then $(GOLANGCI) run; else \
		echo "commit $$base is not here, so nobody can tell what is new: git fetch --unshallow"; fi

docs: man ## docs/config.md, docs/metrics.md, docs/imap-verbs.md, docs/admin-api.md, docs/alerts.md; man pages and shell completion in docs/generated
	bin/murderd config reference >docs/config.md
	bin/murderd metrics-reference >docs/metrics.md
	bin/murderd imap-verbs >docs/imap-verbs.md
	bin/murderd admin-api >docs/admin-api.md
	deploy/prometheus/page >docs/alerts.md

man: build ## man pages and shell completion, in docs/generated
	@bin/murderd docs docs/generated
	@bin/murderctl docs docs/generated

install: ## all files below PREFIX (/usr/local), of which DESTDIR is the root; without Go what was built before
	@if command -v go >/dev/null; then $(MAKE) -s man; fi
	deploy/install '$(DESTDIR)' '$(PREFIX)'

package: man ## .deb, .rpm and .tar.gz in DIST (dist)
	go build -C deploy/tools/nfpm -o ../../../bin/tools/ tool
	@rm -rf bin/root && $(MAKE) -s install DESTDIR=bin/root PREFIX=/usr && mkdir -p $(DIST)
	@export ROOT=bin/root ARCH=$$(go env GOARCH) PACKAGE_VERSION=$$(deploy/package/version $(VERSION)) && \
		tar -C bin/root --owner=0 --group=0 --sort=name -czf $(DIST)/murder_$(VERSION)_$$ARCH.tar.gz usr && \
		echo "$(DIST)/murder_$(VERSION)_$$ARCH.tar.gz" && \
		for kind in deb rpm; do bin/tools/nfpm package -f deploy/package/nfpm.yaml -p $$kind -t $(DIST)/ || exit 1; done

image: build ## container image murder:VERSION, and a file in DIST for docker load; needs podman or docker
	@mkdir -p $(DIST) bin/image/var/lib/murder bin/image/run/murder bin/image/tmp && chmod 1777 bin/image/run/murder bin/image/tmp
	@tool=$$(command -v podman || command -v docker) || { echo "make image needs podman or docker"; exit 1; }; \
	"$$tool" build -q -t murder:$(VERSION) -f deploy/Containerfile . && \
	"$$tool" save murder:$(VERSION) | gzip >$(DIST)/murder_$(VERSION)_image.tar.gz

check: test check-rest ## all that CI runs

check-rest: lint demo-once test-alerts test-cyrus test-chaos ## what CI runs after make test

clean: ## remove what was built
	rm -rf bin dist docs/generated
