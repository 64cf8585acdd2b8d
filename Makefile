# Run `make` to list the targets.

ROUNDS      = 20
FUZZTIME    = 60s
COUNT       = 500000
TRIALS      = 200
BENCH       =
FROM        =
SEEDS       = 20
NODES       = 3
JOBS        = 3
TIME        = 30m
SCALE       = go test -count=1 -v -timeout 5h

export LONG_TESTS = 1

help: ## list the targets
	@awk -F ':.*## ' '/^[a-z-]+:.*## / { printf "make %-18s %s\n", $$1, $$2 }' $(MAKEFILE_LIST)

build: ## build bin/warren
	@mkdir -p bin
	go build -o bin/warren ./cmd/warren

test: ## run the quick tests; ./test.sh --list shows the sections
	./test.sh

test-all: ## run the quick tests, those that CI adds, and the long ones
	./test.sh all

fresh: ## run the README's two commands in a clone, as an unprivileged user with empty caches; SECTIONS='cluster tools'
	test/fresh $(SECTIONS)

nightly: ## run the searches and benchmarks that take hours
	./test.sh nightly

docs: ## regenerate the reference pages from the tables in the code
	UPDATE_DOCS=1 go test -count=1 -run '^TestReferenceIsCurrent$$' $$(dirname $$(grep -rl --include='*_test.go' '^func TestReferenceIsCurrent' ./cmd ./management ./mq ./node) | sort -u)

screenshot: build ## regenerate docs/images/map.png with Chromium; SCREENSHOT_DIR=/path also writes every view in four styles
	WARREN_BINARY=$(CURDIR)/bin/warren SCREENSHOT=$(CURDIR)/docs/images/map.png go test -C test/page -count=1 -v -timeout 20m -tags browser -run TestScreenshot .

bench: build ## run a load test on a temporary three-node cluster; options in BENCH='--queues 10 --publishers 4'
	bin/warren bench --local 3 $(BENCH)

clients-full: ## run the client library tests for minutes instead of seconds
	CLIENTS_FULL=1 ./test.sh pika recipes node java python celery

windows-test: ## run RabbitMQ's tutorials against warren.exe; needs wine, wine64 and gcc-mingw-w64-x86-64
	./test.sh windows

chaos: build ## kill, freeze and restart real nodes for ROUNDS=20 rounds; SEED=n repeats the timing of a run
	WARREN_BINARY=$(CURDIR)/bin/warren ROUNDS=$(ROUNDS) go test -count=1 -v -parallel 4 -timeout 2h ./test/faults/chaos

simulate: ## run the model checker on queues and mixed workloads, from SEED=1, for TIME=2m or for SCHEDULES=n schedules
simulate-amqp10: ## like simulate, for queues with AMQP 1.0 clients
simulate-promises: ## like simulate, with a short script for each promise of the manual
simulate-links: ## like simulate, for shovels, federation and migrations between two clusters
simulate-mqtt: ## like simulate, for MQTT sessions, wills and retained messages
simulate-standby: ## like simulate, for a warm standby with promotions and handovers
simulate-streams: ## like simulate, for streams
simulate simulate-amqp10 simulate-promises simulate-links simulate-mqtt simulate-standby simulate-streams: TIME = $(if $(SCHEDULES),,2m)
simulate simulate-amqp10 simulate-promises simulate-links simulate-mqtt simulate-standby simulate-streams:
	@go test -c -o bin/sim.test ./test/sim
	@SEED=$(SEED) TIME=$(TIME) SCHEDULES=$(SCHEDULES) bash -o pipefail -c 'bin/sim.test -test.run ^Test$(if $(findstring amqp10,$@),AMQP10)$(if $(findstring promises,$@),Promise)$(if $(findstring links,$@),Link)$(if $(findstring mqtt,$@),MQTT)$(if $(findstring standby,$@),Standby)$(if $(findstring streams,$@),Stream)Schedules$$ | grep --line-buffered -vx PASS'

simulate-rabbitmq: ## check the model with SCHEDULES=20 fault-free schedules on RABBITMQ=host:5672/host:15672
	@test -n "$(RABBITMQ)" || { echo 'RABBITMQ is not set; for example: make simulate-rabbitmq RABBITMQ=host:5672/host:15672' >&2; exit 2; }
	RABBITMQ='$(RABBITMQ)' SEED=$(SEED) SCHEDULES=$(SCHEDULES) go test -count=1 -tags external -timeout 0 -parallel 8 -run RabbitMQ ./test/sim

replay: ## run the saved schedule SCHEDULE=file in the model checker, RUNS=3 times
	SCHEDULE=$(abspath $(SCHEDULE)) go test -count=1 -v -timeout 0 -run TestStoredSchedules ./test/sim

mutants: ## count the planted faults that the model checker detects with CI's seeds, or in SCHEDULES=n; FAULTS='ttl-halved wal-no-fsync'
	SCHEDULES=$(SCHEDULES) go run ./test/sim/mutants $(FAULTS)

envelope: ## run loads on nodes of 256 MiB from SEED=1, for TIME=2m or LOADS=n, JOBS=3 at a time; LOAD='…', ONLY=mqtt, OLD=revision or WARREN_BINARY=
envelope-growth: ## like envelope, and check that ten times a dimension costs at most 15 times the CPU time
envelope envelope-growth: TIME = $(if $(LOADS)$(LOAD),,2m)
envelope envelope-growth: $(if $(WARREN_BINARY),,build)
	@go test -c -o bin/envelope.test ./test/faults/envelope
	@cd test/faults/envelope && WARREN_BINARY=$(abspath $(or $(WARREN_BINARY),bin/warren)) OLD='$(OLD)' SEED=$(SEED) TIME=$(TIME) LOADS=$(LOADS) LOAD='$(LOAD)' JOBS=$(JOBS) \
		bash -o pipefail -c '$(CURDIR)/bin/envelope.test -test.run ^Test$(if $(findstring growth,$@),Growth,Loads)$$ | grep --line-buffered -vE "^(PASS|FAIL|--- FAIL)"'

ordinary: ROUNDS = 1
ordinary: $(if $(WARREN_BINARY),,build) ## compare ordinary applications with OLD=revision,/binary and RABBITMQ=amqp://…; APPS=web,rpc SURROUNDINGS=tls
	@test -n "$(OLD)" || { echo 'OLD is not set; for example: make ordinary OLD=main' >&2; exit 2; }
	WARREN_BINARY=$(abspath $(or $(WARREN_BINARY),bin/warren)) ROUNDS=$(ROUNDS) \
		bash -o pipefail -c 'go test -count=1 -v -vet=off -timeout 2h -run TestComparison ./test/ordinary | grep --line-buffered -vE "^(=== | {8}--- PASS)"'

partition: build ## run SEEDS=20 schedules of network and node faults, JOBS=3 at a time; needs root; NODES=3, SEED=n, KINDS=flap,loss
	WARREN_BINARY=$(CURDIR)/bin/warren SEEDS=$(SEEDS) JOBS=$(JOBS) NODES=$(NODES) SEED=$(SEED) KINDS=$(KINDS) go test -count=1 -v -timeout 24h -run TestSchedules ./test/faults/partition

failover: TRIALS = 50
failover: build ## measure failover time with TRIALS=50 per fault and QUEUES=100, on an idle machine; partitions need root
	WARREN_BINARY=$(CURDIR)/bin/warren TRIALS=$(TRIALS) QUEUES=$(or $(QUEUES),100) go test -count=1 -v -timeout 5h -p 1 -run TestFailover ./test/faults/failover ./test/faults/partition

torture: build ## test a node and a cluster under kills and power loss, for TIME=30m each; needs strace
	WARREN_BINARY=$(CURDIR)/bin/warren TORTURE_TIME=$(TIME) go test -count=1 -v -timeout 24h ./test/faults/torture

upgrade-test: build ## upgrade from revision FROM= and roll back, under load; the default is the revision from make landed
	WARREN_BINARY=$(CURDIR)/bin/warren FROM='$(FROM)' go test -count=1 -v -timeout 30m ./test/faults/upgrade

growth: build ## grow a cluster from one node to five and shrink it to three; replace a lost node that holds MIB=1024
	WARREN_BINARY=$(CURDIR)/bin/warren MIB=$(or $(MIB),1024) go test -count=1 -v -timeout 30m ./test/faults/growth

fixtures: build ## save the data directories of revision FROM=, which all later versions must be able to open
	@test -n "$(FROM)" || { echo 'FROM is not set; for example: make fixtures FROM=main' >&2; exit 2; }
	rev=$$(git rev-parse --short=7 --verify '$(FROM)^{commit}') && \
		WARREN_BINARY=$(CURDIR)/bin/warren FIXTURES=$$rev go test -count=1 -v -tags fixtures -timeout 30m -run TestMakeFixtures ./test/faults/upgrade

landed: fixtures ## run make fixtures, and make FROM= the default revision of the upgrade tests
	git rev-parse --short=7 '$(FROM)^{commit}' >test/faults/upgrade/testdata/landed

amplification: build ## measure the bytes written to disk per message byte, for COUNT=500000 messages and both log stores
	WARREN_BINARY=$(CURDIR)/bin/warren AMPLIFICATION=$(COUNT) go test -count=1 -v -timeout 2h ./test/bench/amplification

bitrot: ## flip one bit in every file of a stopped node, TRIALS=200 times; SEED=n repeats a run
	TRIALS=$(TRIALS) go test -count=1 -v -timeout 12h -run TestFlippedBitsInEveryFile ./node

bench-startup: ROUNDS = 10
bench-startup: build ## measure how long warren up --temp takes to start one node and three, ROUNDS=10 times, and their disk use
	WARREN_BINARY=$(CURDIR)/bin/warren go test -C test/install/up -run '^$$' -bench TempReady -benchtime $(ROUNDS)x .

bench-backlog: build ## measure memory, rates, restart time and disk use with MESSAGES=20000000 of BYTES=100 in one queue
	WARREN_BINARY=$(CURDIR)/bin/warren MESSAGES=$(or $(MESSAGES),20000000) $(SCALE) -run TestDeepQueue ./test/bench/scale

bench-queues: build ## measure declare rate, memory, idle CPU and restart time with QUEUES=50000 durable queues
	WARREN_BINARY=$(CURDIR)/bin/warren QUEUES=$(or $(QUEUES),50000) $(SCALE) -run TestManyQueues ./test/bench/scale

bench-drain: ROUNDS = 3
bench-drain: build ## compare draining MESSAGES=2000000 of BYTES=100 from disk and from memory
	WARREN_BINARY=$(CURDIR)/bin/warren MESSAGES=$(or $(MESSAGES),2000000) ROUNDS=$(ROUNDS) $(SCALE) -run TestColdBacklog ./test/bench/scale

bench-import: build ## measure import time, restart time and memory with QUEUES=100000 durable queues and as many bindings
	WARREN_BINARY=$(CURDIR)/bin/warren QUEUES=$(or $(QUEUES),100000) $(SCALE) -run TestImportOfManyQueues ./test/bench/scale

bench-churn: TIME = 6s
bench-churn: build ## measure short-lived subscribers, and how SUBSCRIBERS=10000 that reconnect slow a publisher
	WARREN_BINARY=$(CURDIR)/bin/warren SUBSCRIBERS=$(or $(SUBSCRIBERS),10000) TIME=$(TIME) $(SCALE) -run 'TestShortLived|TestSubscriberStorm' ./test/bench/scale

bench-connections: build ## measure CPU and memory with CONNECTIONS=10000 idle connections to one node
	WARREN_BINARY=$(CURDIR)/bin/warren CONNECTIONS=$(or $(CONNECTIONS),10000) $(SCALE) -run TestIdleConnections ./test/bench/scale

bench-lists: build ## measure the CPU time of the HTTP API's lists with LISTED=15000 clients, and with a tenth of them
	WARREN_BINARY=$(CURDIR)/bin/warren LISTED=$(or $(LISTED),15000) $(SCALE) -run TestListsOfClients ./test/bench/scale

bench-delays: build ## measure restart time, lateness and memory with MESSAGES=1000000 delayed messages
	WARREN_BINARY=$(CURDIR)/bin/warren MESSAGES=$(or $(MESSAGES),1000000) $(SCALE) -run TestDelayedMessages ./test/bench/scale

bench-large: build ## measure how MESSAGES=8 messages of BYTES=134217728 delay other queues in their Raft group
	WARREN_BINARY=$(CURDIR)/bin/warren BYTES=$(or $(BYTES),134217728) MESSAGES=$(or $(MESSAGES),8) $(SCALE) -run TestLargeMessage ./test/bench/scale

bench-shovel: ROUNDS = 3
bench-shovel: build ## shovel MESSAGES=200000 between two clusters; also from RABBITMQ_URL= and RABBITMQ_HTTP= to RABBITMQ_DESTINATION=
	WARREN_BINARY=$(CURDIR)/bin/warren MESSAGES=$(or $(MESSAGES),200000) ROUNDS=$(ROUNDS) $(SCALE) -run TestShovel ./test/bench/scale

bench-streams: TIME = 10s
bench-streams: build ## measure streams, with one of LENGTH=2000000000 bytes; PARTS=rates,readers,length; other brokers: BROKER=host:5552,… BROKER_PIDS=
	WARREN_BINARY=$(CURDIR)/bin/warren LENGTH=$(or $(LENGTH),2000000000) TIME=$(TIME) $(SCALE) -run TestStreams ./test/bench/scale

bench-amqp10: ## measure a quorum queue over AMQP 1.0 on the running Warren or RabbitMQ nodes BROKER='host:5672 host2:5672'; options in BENCH='-publishers 4'
	go run ./test/bench/amqp10 $(BENCH) $(BROKER)

bench-mqtt: ## measure MODE=rate, fanout, idle or reconnect on the running MQTT nodes BROKER='host:1883 host2:1883'; options in BENCH='-clients 1000'
	go run ./test/bench/mqtt $(BENCH) $(or $(MODE),rate) $(BROKER)

bench-network: ROUNDS = 3
bench-network: TIME = 4s
bench-network: RTT = 0,1ms,10ms
bench-network: build ## run the SCENARIOS= of bench-compare with round-trip times of RTT=0,1ms,10ms between the nodes; needs Linux
	WARREN_BINARY=$(CURDIR)/bin/warren RTT=$(RTT) ROUNDS=$(ROUNDS) TIME=$(TIME) SCENARIOS='$(SCENARIOS)' $(SCALE) -run TestLoadsOnADelayed ./test/bench/scale

bench-standby: ROUNDS = 5
bench-standby: TIME = 5s
bench-standby: build ## measure the lag, the promotion and the cost to the primary of a standby that is 50 ms away; needs Linux
	WARREN_BINARY=$(CURDIR)/bin/warren ROUNDS=$(ROUNDS) TIME=$(TIME) $(SCALE) -run 'TestStandby(Lag|Cost)' ./test/bench/scale

bench-standby-bounds: TIME = 4s
bench-standby-bounds: build ## on nodes of 256 MiB, copy MEGABYTES=5000 and QUEUES=20000 to a standby, and freeze one; needs Linux
	WARREN_BINARY=$(CURDIR)/bin/warren MEGABYTES=$(or $(MEGABYTES),5000) QUEUES=$(or $(QUEUES),20000) TIME=$(TIME) $(SCALE) -run TestStandbyBounds ./test/bench/scale

bench-compare: ROUNDS = 3
bench-compare: TIME = 8s
bench-compare: build ## compare revision OLD= with the working tree, in ROUNDS=3 runs of TIME=8s; SCENARIOS=one,four
	@test -n "$(OLD)" || { echo 'OLD is not set; for example: make bench-compare OLD=main' >&2; exit 2; }
	WARREN_BINARY=$(CURDIR)/bin/warren OLD='$(OLD)' ROUNDS=$(ROUNDS) TIME=$(TIME) SCENARIOS='$(SCENARIOS)' $(SCALE) -run TestTwoBuilds ./test/bench/scale

conform: ## run the conformance tests on a temporary cluster, or on the broker at CONFORM_AMQP=url
	go test -count=1 -skip TestAMQP091GoIntegration ./test/compat/conform

conform-rabbitmq: ## run the conformance tests on RABBITMQ=amqp://guest:guest@host:5672/
	@test -n "$(RABBITMQ)" || { echo 'RABBITMQ is not set; for example: make conform-rabbitmq RABBITMQ=amqp://guest:guest@host:5672/' >&2; exit 2; }
	CONFORM_AMQP='$(RABBITMQ)' go test -count=1 ./test/compat/conform

interop: build ## test links with the RabbitMQ at RABBITMQ_URL=amqp://guest:guest@host:5672 and RABBITMQ_HTTP=http://host:15672
	@test -n "$(RABBITMQ_URL)" -a -n "$(RABBITMQ_HTTP)" || { echo 'set RABBITMQ_URL and RABBITMQ_HTTP; see test/compat/rabbitmq/doc.go' >&2; exit 2; }
	WARREN_BINARY=$(CURDIR)/bin/warren go test -count=1 -v -timeout 30m ./test/compat/rabbitmq
	WARREN_BINARY=$(CURDIR)/bin/warren go test -count=1 -v -run RabbitMQ ./test/faults/links

migration: build ## migrate QUEUES=100 with MESSAGES=200000 from an unused RabbitMQ and back; RABBITMQ_URL and RABBITMQ_HTTP list its nodes
	@test -n "$(RABBITMQ_URL)" -a -n "$(RABBITMQ_HTTP)" || { echo 'set RABBITMQ_URL and RABBITMQ_HTTP; see test/faults/migration/doc.go' >&2; exit 2; }
	WARREN_BINARY=$(CURDIR)/bin/warren QUEUES=$(or $(QUEUES),100) MESSAGES=$(or $(MESSAGES),200000) go test -count=1 -v -tags external -timeout 1h ./test/faults/migration

stream-go-client: build ## run the tests of RabbitMQ's Go stream client on a temporary three-node cluster
	WARREN_BINARY=$(CURDIR)/bin/warren test/compat/streamclients/go.sh

stomp-rabbitmq: ## run the STOMP tests on three temporary RabbitMQ nodes; RABBITMQ=/usr/lib/rabbitmq/bin/rabbitmq-server
	@test -n "$(RABBITMQ)" || { echo 'RABBITMQ is not set; for example: make stomp-rabbitmq RABBITMQ=/usr/lib/rabbitmq/bin/rabbitmq-server' >&2; exit 2; }
	RABBITMQ_SERVER='$(RABBITMQ)' ./test.sh stomp

stream-js: build ## run the test suite of npm's rabbitmq-stream-js-client on three nodes; needs root, npm and openssl
	python3 -B test/compat/streamclients/js.py bin/warren bin/stream-js

contract: ## record the HTTP API responses of a newly installed RABBITMQ=http://host:15672 for test/compat/contract
	@test -n "$(RABBITMQ)" || { echo 'RABBITMQ is not set; for example: make contract RABBITMQ=http://host:15672' >&2; exit 2; }
	CONTRACT_RABBITMQ='$(RABBITMQ)' go test -count=1 ./test/compat/contract

ansible: build ## check that a playbook with Ansible's community.rabbitmq modules converges; takes a few minutes
	WARREN_BINARY=$(CURDIR)/bin/warren test/install/ansible/converge

package: ## build packages, archives, images and checksums in dist/ for Linux and Windows; VERSION=v1.2.3
	VERSION='$(VERSION)' deploy/package/build

package-test: ## install, upgrade and remove the Debian package in a temporary system; needs root, debootstrap and pika
	VERSION=v0.0.1 deploy/package/build amd64 && mv dist/*.deb /tmp/warren-old.deb
	VERSION=v0.0.2 deploy/package/build amd64 && test/install/package/install /tmp/warren-old.deb dist/*.deb; status=$$?; rm -f /tmp/warren-old.deb; exit $$status

chart: ## generate deploy/kubernetes/warren.yaml from the Helm chart
	test/install/kubernetes/chart make

chart-test: ## validate the Helm chart with several sets of values against the Kubernetes schemas
	test/install/kubernetes/chart check

alerts: ## test each alert with Prometheus, real nodes and its incident; SPEED=1 takes the real times
	./test.sh alerts

fuzz: ## run every fuzz test for FUZZTIME=60s
	@set -e; for p in $$(go list ./...); do \
		for f in $$(go test -list '^Fuzz' $$p | grep '^Fuzz' || true); do \
			echo "== $$p $$f"; go test -run '^$$' -fuzz "^$$f\$$" -fuzztime $(FUZZTIME) $$p; \
		done; \
	done

.PHONY: help docs screenshot ansible simulate simulate-amqp10 simulate-promises simulate-links simulate-mqtt simulate-standby simulate-streams simulate-rabbitmq replay mutants alerts build test test-all fresh nightly failover bench bench-startup bench-backlog bench-queues bench-connections bench-lists bench-delays bench-large bench-streams bench-amqp10 bench-mqtt bench-standby bench-standby-bounds bench-compare clients-full chaos envelope envelope-growth ordinary partition torture bitrot amplification upgrade-test growth fixtures landed conform conform-rabbitmq migration stream-go-client stomp-rabbitmq stream-js contract package package-test chart chart-test fuzz
