# Run `make` to list the targets.

# These come only from the command line, because other programs use some of the names in the environment.
NAME     =
WORKLOAD = queue
TIME     =
ROUNDS   =
TRIALS   =
BENCH    =
FROM     =
FUZZTIME = 60s
COUNT    = 500000
SEEDS    = 20
NODES    = 3
JOBS     = 3
RTT      = 0,1ms,10ms

export LONG_TESTS = 1
MAKEFLAGS += --no-print-directory

BUILD       = go build -o bin/warren ./cmd/warren
WITH_WARREN = $(BUILD) && WARREN_BINARY=$(CURDIR)/bin/warren
GO_TEST     = go test -count=1 -v
SCALE       = $(GO_TEST) -timeout 5h ./test/bench/scale -run

# $(call require,VARIABLE,EXAMPLE) stops if the variable is empty.
require = $(if $($1),,$(error $1 is not set; for example: $1=$2))

# A target with variants has a variable TARGET.VARIANT for each, below a line with its description.
# $(call check,VARIABLE,VARIANT) is a command that lists the variants and fails, unless this one exists.
check = $(if $(value $@.$2),true,{ echo 'make $@ takes one of these as $1:'; $(list_variants); exit 2; } >&2)
list_variants = awk -F '[. ]' '/^$@\./ { printf "  %-15s %s\n", $$2, substr(above, 4) } { above = $$0 }' Makefile

# $(call run,VARIANT) is the recipe of a target whose variants are commands.
define run
@$(call check,NAME,$1)
$($@.$1)
endef

help: ## list the targets; NAME=list or WORKLOAD=list shows the variants of one
	@awk -F ':.*## ' '/^[a-z0-9-]+:.*## / { printf "make %-10s  %s\n", $$1, $$2 }' Makefile

build: ## build bin/warren
	$(BUILD)

test: ## run the quick tests, or the suite NAME=all, upgrade, package, …
	$(call run,$(or $(NAME),quick))

## run the quick tests; ./test.sh --list shows the sections
test.quick = ./test.sh
## run the quick tests, those that CI adds, and the long ones
test.all = ./test.sh all
## test each alert with Prometheus, real nodes and its incident; SPEED=1 takes the real times
test.alerts = ./test.sh alerts
## check that a playbook with Ansible's community.rabbitmq modules converges; takes a few minutes
test.ansible = $(WITH_WARREN) test/install/ansible/converge
## flip one bit in every file of a stopped node, TRIALS=200 times; SEED=n repeats a run
test.bitrot = TRIALS=$(or $(TRIALS),200) $(GO_TEST) -timeout 12h -run TestFlippedBitsInEveryFile ./node/integration/durability
## validate the Helm chart with several sets of values against the Kubernetes schemas
test.chart = test/install/kubernetes/chart check
## run the client library tests for minutes instead of seconds
test.clients = CLIENTS_FULL=1 ./test.sh pika recipes node java python celery
## run the conformance tests on a temporary cluster, or on the broker at CONFORM_AMQP=url
test.conform = go test -count=1 -skip TestAMQP091GoIntegration ./test/compat/conform
## grow a cluster from one node to five and shrink it to three; replace a lost node that holds MIB=1024
test.growth = $(WITH_WARREN) MIB=$(or $(MIB),1024) $(GO_TEST) -timeout 30m ./test/faults/growth
## install, upgrade and remove the Debian package in a temporary system; needs root, debootstrap and pika
test.package = VERSION=v0.0.1 deploy/package/build amd64 && mv dist/*.deb /tmp/warren-old.deb && \
	VERSION=v0.0.2 deploy/package/build amd64 && test/install/package/install /tmp/warren-old.deb dist/*.deb; status=$$?; rm -f /tmp/warren-old.deb; exit $$status
## run the tests of RabbitMQ's Go stream client on a temporary three-node cluster
test.stream-go = $(WITH_WARREN) test/compat/streamclients/go.sh
## run the test suite of npm's rabbitmq-stream-js-client on three nodes; needs root, npm and openssl
test.stream-js = $(BUILD) && python3 -B test/compat/streamclients/js.py bin/warren bin/stream-js
## upgrade from revision FROM= and roll back, under load; the default is the revision from make landed
test.upgrade = $(WITH_WARREN) FROM='$(FROM)' $(GO_TEST) -timeout 30m ./test/faults/upgrade
## run RabbitMQ's tutorials against warren.exe; needs wine, wine64 and gcc-mingw-w64-x86-64
test.windows = ./test.sh windows

fresh: ## run the README's two commands as a new user with empty caches; SECTIONS='cluster tools'
	test/fresh $(SECTIONS)

nightly: ## run the searches and benchmarks that take hours
	./test.sh nightly

simulate: TIME = $(if $(SCHEDULES)$(filter command,$(origin SEEDS)),,2m)
simulate: ## run the model checker on WORKLOAD=queue from SEED=1, for TIME=2m or SCHEDULES=n
	@$(call check,WORKLOAD,$(WORKLOAD))
	@go run ./test/sim/build
	@SEED=$(SEED) TIME=$(TIME) SCHEDULES=$(SCHEDULES) bash -o pipefail -c 'bin/sim.test -test.run ^$(simulate.$(WORKLOAD))$$ | grep --line-buffered -vx PASS'

## queues and mixed workloads
simulate.queue = TestSchedules
## queues with AMQP 1.0 clients
simulate.amqp10 = TestAMQP10Schedules
## a short script for each promise of the manual
simulate.promises = TestPromiseSchedules
## dead letters, delays and transactions with several destinations
simulate.handovers = TestHandoverSchedules
## acknowledgements and delays that a move or a crash interrupts
simulate.interruptions = TestInterruptionSchedules
## paged transient queues, and queues that a short disk or a quota blocks
simulate.blocks = TestBlockSchedules
## queues whose arguments change at any step
simulate.changes = TestChangeSchedules
## mistakes that are undone or erased, and replays
simulate.undo = TestUndoSchedules
## keys that take turns, schedules, expiry, backoff and progress
simulate.jobs = TestJobSchedules
## TTLs, delays and retention while clocks are wrong
simulate.clocks = TestClockSchedules
## shovels, federation and migrations between two clusters
simulate.links = TestLinkSchedules
## MQTT sessions, wills and retained messages
simulate.mqtt = TestMQTTSchedules
## a warm standby with promotions and handovers
simulate.standby = TestStandbySchedules
## streams
simulate.streams = TestStreamSchedules

replay: ## run the saved schedule SCHEDULE=file in the model checker, in ORDERS=1 orders of goroutines
	@go run ./test/sim/build
	cd test/sim && SCHEDULE=$(abspath $(SCHEDULE)) ../../bin/sim.test -test.v -test.run TestStoredSchedules

mutants: ## replay the schedule of each planted fault, or of FAULTS='ttl-halved …'; SCHEDULES=n finds one for a survivor
	SEED=$(SEED) SCHEDULES=$(SCHEDULES) go run ./test/sim/mutants $(FAULTS)

coverage: ## report the code and the operations of fsm that SCHEDULES=30 seeds of each workload do not reach
	SCHEDULES=$(SCHEDULES) go run ./test/sim/coverage

envelope: NAME = loads
envelope: TIME = $(if $(LOADS)$(LOAD),,2m)
envelope: ## run loads on nodes of 256 MiB from SEED=1, for TIME=2m or LOADS=n; NAME=growth
	@$(call check,NAME,$(NAME))
	$(if $(WARREN_BINARY),,$(BUILD))
	@go test -c -o bin/envelope.test ./test/faults/envelope
	@cd test/faults/envelope && WARREN_BINARY=$(abspath $(or $(WARREN_BINARY),bin/warren)) OLD='$(OLD)' SEED=$(SEED) TIME=$(TIME) LOADS=$(LOADS) LOAD='$(LOAD)' JOBS=$(JOBS) \
		bash -o pipefail -c '$(CURDIR)/bin/envelope.test -test.run ^$(envelope.$(NAME))$$ | grep --line-buffered -vE "^(PASS|FAIL|--- FAIL)"'

## check each load, JOBS=3 at a time; LOAD='…', ONLY=mqtt, OLD=revision or WARREN_BINARY=
envelope.loads = TestLoads
## also check that ten times a dimension costs at most 15 times the CPU time
envelope.growth = TestGrowth

ordinary: ROUNDS = 1
ordinary: $(if $(WARREN_BINARY),,build) ## compare ordinary applications with OLD=revision; APPS=web,rpc SURROUNDINGS=tls
	$(call require,OLD,main)
	WARREN_BINARY=$(abspath $(or $(WARREN_BINARY),bin/warren)) ROUNDS=$(ROUNDS) \
		bash -o pipefail -c '$(GO_TEST) -vet=off -timeout 4h -run TestComparison ./test/ordinary | grep --line-buffered -vE "^(=== | {8}--- PASS)"'

chaos: ROUNDS = 20
chaos: ## kill, freeze and restart real nodes for ROUNDS=20; SEED=n repeats the timing
	$(WITH_WARREN) ROUNDS=$(ROUNDS) $(GO_TEST) -parallel 4 -timeout 2h ./test/faults/chaos

partition: ## run SEEDS=20 schedules of network faults, as root; JOBS=3 NODES=3 SEED=n KINDS=flap,loss
	$(WITH_WARREN) SEEDS=$(SEEDS) JOBS=$(JOBS) NODES=$(NODES) SEED=$(SEED) KINDS=$(KINDS) $(GO_TEST) -timeout 24h -run TestSchedules ./test/faults/partition

torture: TIME = 30m
torture: ## test a node and a cluster under kills and power loss, for TIME=30m each; needs strace
	$(WITH_WARREN) TORTURE_TIME=$(TIME) $(GO_TEST) -timeout 24h ./test/faults/torture

fuzz: ## run every fuzz test for FUZZTIME=60s
	@set -e; for p in $$(go list ./...); do \
		for f in $$(go test -list '^Fuzz' $$p | grep '^Fuzz' || true); do \
			echo "== $$p $$f"; go test -run '^$$' -fuzz "^$$f\$$" -fuzztime $(FUZZTIME) $$p; \
		done; \
	done

bench: ## run a load test on three temporary nodes, or the benchmark NAME=compare, backlog, …
	$(call run,$(or $(NAME),load))

## run a load test on a temporary three-node cluster; options in BENCH='--queues 10 --publishers 4'
bench.load = $(BUILD) && bin/warren bench --local 3 $(BENCH)
## measure the bytes written to disk per message byte, for COUNT=500000 messages and both log stores
bench.amplification = $(WITH_WARREN) AMPLIFICATION=$(COUNT) $(GO_TEST) -timeout 2h ./test/bench/amplification
## measure a quorum queue over AMQP 1.0 on the running Warren or RabbitMQ nodes BROKER='host:5672 host2:5672'; options in BENCH='-publishers 4'
bench.amqp10 = go run ./test/bench/amqp10 $(BENCH) $(BROKER)
## measure the confirms of small queues beside work on a backlog of MESSAGES=600000 of BYTES=1024; OLD=a,b adds revisions
bench.background = $(WITH_WARREN) MESSAGES=$(or $(MESSAGES),600000) BYTES=$(or $(BYTES),1024) ROUNDS=$(or $(ROUNDS),1) $(SCALE) TestBackgroundWork
## measure memory, rates, restart time and disk use with MESSAGES=20000000 of BYTES=100 in one queue
bench.backlog = $(WITH_WARREN) MESSAGES=$(or $(MESSAGES),20000000) $(SCALE) TestDeepQueue
## measure short-lived subscribers, and how SUBSCRIBERS=10000 that reconnect slow a publisher
bench.churn = $(WITH_WARREN) SUBSCRIBERS=$(or $(SUBSCRIBERS),10000) TIME=$(or $(TIME),6s) $(SCALE) 'TestShortLived|TestSubscriberStorm'
## compare revision OLD= with the working tree, in ROUNDS=3 runs of TIME=8s; SCENARIOS=one,four
bench.compare = $(call require,OLD,main)$(WITH_WARREN) ROUNDS=$(or $(ROUNDS),3) TIME=$(or $(TIME),8s) $(SCALE) TestTwoBuilds
## compare costs with the revisions OLD=a,b precisely, in ROUNDS=20 slices of TIME=1s; SCENARIOS=idle,one; SECURE=1 adds a secret and TLS; needs Linux
bench.costs = $(WITH_WARREN) ROUNDS=$(or $(ROUNDS),20) $(GO_TEST) -timeout 5h ./test/bench/costs
## measure CPU and memory with CONNECTIONS=10000 idle connections to one node
bench.connections = $(WITH_WARREN) CONNECTIONS=$(or $(CONNECTIONS),10000) $(SCALE) TestIdleConnections
## measure restart time, lateness and memory with MESSAGES=1000000 delayed messages
bench.delays = $(WITH_WARREN) MESSAGES=$(or $(MESSAGES),1000000) $(SCALE) TestDelayedMessages
## compare draining MESSAGES=2000000 of BYTES=100 from disk and from memory
bench.drain = $(WITH_WARREN) MESSAGES=$(or $(MESSAGES),2000000) ROUNDS=$(or $(ROUNDS),3) $(SCALE) TestColdBacklog
## measure failover time with TRIALS=50 per fault and QUEUES=100, on an idle machine; partitions need root
bench.failover = $(WITH_WARREN) TRIALS=$(or $(TRIALS),50) QUEUES=$(or $(QUEUES),100) $(GO_TEST) -timeout 5h -p 1 -run TestFailover ./test/faults/failover ./test/faults/partition
## measure import time, restart time and memory with QUEUES=100000 durable queues and as many bindings
bench.import = $(WITH_WARREN) QUEUES=$(or $(QUEUES),100000) $(SCALE) TestImportOfManyQueues
## compare purging MESSAGES=1000000 and deleting QUEUES=10000 with the revisions OLD=a,b, and measure the memory of kept messages
bench.kept = $(WITH_WARREN) MESSAGES=$(or $(MESSAGES),1000000) QUEUES=$(or $(QUEUES),10000) ROUNDS=$(or $(ROUNDS),3) $(SCALE) TestKept
## measure how MESSAGES=8 messages of BYTES=134217728 delay other queues in their Raft group
bench.large = $(WITH_WARREN) BYTES=$(or $(BYTES),134217728) MESSAGES=$(or $(MESSAGES),8) $(SCALE) TestLargeMessage
## measure the CPU time of the HTTP API's lists with LISTED=15000 clients, and with a tenth of them
bench.lists = $(WITH_WARREN) LISTED=$(or $(LISTED),15000) $(SCALE) TestListsOfClients
## measure MODE=rate, fanout, idle or reconnect on the running MQTT nodes BROKER='host:1883 host2:1883'; options in BENCH='-clients 1000'
bench.mqtt = go run ./test/bench/mqtt $(BENCH) $(or $(MODE),rate) $(BROKER)
## run the SCENARIOS= of compare with round-trip times of RTT=0,1ms,10ms between the nodes; needs Linux
bench.network = $(WITH_WARREN) RTT=$(RTT) ROUNDS=$(or $(ROUNDS),3) TIME=$(or $(TIME),4s) $(SCALE) TestLoadsOnADelayed
## measure declare rate, memory, idle CPU and restart time with QUEUES=50000 durable queues
bench.queues = $(WITH_WARREN) QUEUES=$(or $(QUEUES),50000) $(SCALE) TestManyQueues
## shovel MESSAGES=200000 between two clusters; also from RABBITMQ_URL= and RABBITMQ_HTTP= to RABBITMQ_DESTINATION=
bench.shovel = $(WITH_WARREN) MESSAGES=$(or $(MESSAGES),200000) ROUNDS=$(or $(ROUNDS),3) $(SCALE) TestShovel
## measure the lag, the promotion and the cost to the primary of a standby that is 50 ms away; needs Linux
bench.standby = $(WITH_WARREN) ROUNDS=$(or $(ROUNDS),5) TIME=$(or $(TIME),5s) $(SCALE) 'TestStandby(Lag|Cost)'
## on nodes of 256 MiB, copy MEGABYTES=5000 and QUEUES=20000 to a standby, and give one a freeze, many keys, a slow link or a small disk; needs Linux
bench.standby-bounds = $(WITH_WARREN) MEGABYTES=$(or $(MEGABYTES),5000) QUEUES=$(or $(QUEUES),20000) TIME=$(or $(TIME),4s) $(SCALE) TestStandbyBounds
## measure how long warren up --temp takes to start one node and three, ROUNDS=10 times, and their disk use
bench.startup = $(WITH_WARREN) go test -C test/install/up -run '^$$' -bench TempReady -benchtime $(or $(ROUNDS),10)x .
## measure streams, with one of LENGTH=2000000000 bytes; PARTS=rates,readers,length; other brokers: BROKER=host:5552,… BROKER_PIDS=
bench.streams = $(WITH_WARREN) LENGTH=$(or $(LENGTH),2000000000) TIME=$(or $(TIME),10s) $(SCALE) TestStreams

rabbitmq: ## run the suite NAME=conform, simulate, migration, … with a real RabbitMQ
	$(call run,$(NAME))

require_nodes = $(call require,RABBITMQ_URL,amqp://guest:guest@host:5672)$(call require,RABBITMQ_HTTP,http://host:15672)

## run the conformance tests on RABBITMQ=amqp://guest:guest@host:5672/
rabbitmq.conform = $(call require,RABBITMQ,amqp://guest:guest@host:5672/)CONFORM_AMQP='$(RABBITMQ)' go test -count=1 ./test/compat/conform
## record the HTTP API responses of a newly installed RABBITMQ=http://host:15672 for test/compat/contract
rabbitmq.contract = $(call require,RABBITMQ,http://host:15672)CONTRACT_RABBITMQ='$(RABBITMQ)' go test -count=1 ./test/compat/contract
## test links with the RabbitMQ at RABBITMQ_URL=amqp://guest:guest@host:5672 and RABBITMQ_HTTP=http://host:15672
rabbitmq.interop = $(require_nodes)$(WITH_WARREN) $(GO_TEST) -timeout 30m ./test/compat/rabbitmq && \
	$(WITH_WARREN) $(GO_TEST) -run RabbitMQ ./test/faults/links
## migrate QUEUES=100 with MESSAGES=200000 from an unused RabbitMQ and back; RABBITMQ_URL and RABBITMQ_HTTP list its nodes
rabbitmq.migration = $(require_nodes)$(WITH_WARREN) QUEUES=$(or $(QUEUES),100) MESSAGES=$(or $(MESSAGES),200000) $(GO_TEST) -tags external -timeout 1h ./test/faults/migration
## check the model with SCHEDULES=20 fault-free schedules on RABBITMQ=host:5672/host:15672
rabbitmq.simulate = $(call require,RABBITMQ,host:5672/host:15672)RABBITMQ='$(RABBITMQ)' SEED=$(SEED) SCHEDULES=$(SCHEDULES) go test -count=1 -tags external -timeout 0 -parallel 8 -run RabbitMQ ./test/sim
## run the STOMP tests on three temporary RabbitMQ nodes; RABBITMQ=/usr/lib/rabbitmq/bin/rabbitmq-server
rabbitmq.stomp = $(call require,RABBITMQ,/usr/lib/rabbitmq/bin/rabbitmq-server)RABBITMQ_SERVER='$(RABBITMQ)' ./test.sh stomp

docs: ## regenerate the reference pages from the tables in the code
	UPDATE_DOCS=1 go test -count=1 -run '^TestReferenceIsCurrent$$' $$(dirname $$(grep -rl --include='*_test.go' '^func TestReferenceIsCurrent' ./cmd ./management ./mq ./node) | sort -u)

screenshot: ## regenerate docs/images/map.png with Chromium; SCREENSHOT_DIR=/path gets every view
	$(WITH_WARREN) SCREENSHOT=$(CURDIR)/docs/images/map.png go test -C test/page -count=1 -v -timeout 20m -tags browser -run TestScreenshot .

chart: ## generate deploy/kubernetes/warren.yaml from the Helm chart
	test/install/kubernetes/chart make

package: ## build packages, archives, images and checksums in dist/; VERSION=v1.2.3
	VERSION='$(VERSION)' deploy/package/build

fixtures: build ## save the data directories of revision FROM=, which all later versions must open; HELD_ON= adds a later revision that ran at its level
	$(call require,FROM,main)
	rev=$$(git rev-parse --short=7 --verify '$(FROM)^{commit}') && \
		WARREN_BINARY=$(CURDIR)/bin/warren FIXTURES=$$rev HELD_ON='$(HELD_ON)' $(GO_TEST) -tags fixtures -timeout 30m -run TestMakeFixtures ./test/faults/upgrade

landed: fixtures ## run make fixtures, and make FROM= the default revision of the upgrade tests
	git rev-parse --short=7 '$(FROM)^{commit}' >test/faults/upgrade/testdata/landed

.PHONY: help build test fresh nightly simulate replay mutants coverage envelope ordinary chaos partition torture fuzz bench rabbitmq docs screenshot chart package fixtures landed
