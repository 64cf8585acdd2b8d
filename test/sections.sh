# shellcheck shell=bash
# The sections of test.sh, which sources this file. To add one, write a function section_NAME with the functions
# of test/tools.sh, and register it below. A section sets up everything that it needs, so it can run alone.

section quick build 'bin/warren'
side_section quick tools 'Go modules, and pika in .venv'
side_section quick pika 'pika on three real nodes, with a killed leader'
section quick core 'unit tests of AMQP, the queue engine, the storage and the cluster'
section quick model 'a short model check of every workload'

# The verdict of a ci section must not depend on real time, or on an idle machine. Those that do are long sections.
background_section ci vet 'go vet'
background_section ci staticcheck 'staticcheck'
background_section ci tidy 'the source rules of internal/tidy'
background_section ci types 'a type check for linux/arm, macOS and Windows'
section ci upgrade 'a rolling upgrade from the last release, and data directories of all releases'
section ci crashes 'real nodes under kills and power loss at any write (needs strace)'
section ci ruff 'ruff and mypy on the Python files'
section ci eslint 'eslint and tsc on the JavaScript files'
section ci unit 'the other unit tests, including clusters inside one process; by name, those of the core too'
section ci promises "the manual's links, commands, excerpts and access rules"
section ci simulate 'the model checker: the stored schedules, and that a seed repeats'
section ci race 'a sample of the unit tests, with the race detector'

# The sequences end with the sections that need free CPUs. The long unit tests double the CPU time of the nodes beside
# them, which "keeping" measures, so it follows them. Only the first sequence installs programs, because the installers
# cannot run twice at once.
background_section long systems 'build and vet for linux/arm, macOS and Windows'
background_section long chart "the Helm chart, with several sets of values and Kubernetes' schemas"
background_section long vulnerabilities 'govulncheck'
background_section long seeds 'the model checker: over a thousand seeds, and some with the race detector'

low_section long races 'all unit tests with the race detector'
low_section long racereach "CI's sample for the race detector reaches the goroutines and locks"
low_section long exhaustive 'unit tests at full size: the long ones, more crash points and larger inputs'
low_section long keeping 'a million messages are purged and brought back on nodes of 256 MiB, and kept messages give way on small disks (needs root)'

side_section long migrate 'warren migrate between two Warren clusters, with cut connections and killed nodes'
side_section long volumes 'real nodes that are restored from volume snapshots of different instants (RESTORES=3)'
side_section long chaos 'real nodes that are killed, frozen and restarted'
side_section long changes 'each argument of a queue changes under pika workers and killed nodes, and a million messages on nodes of 256 MiB'
side_section long deadletters 'a million dead letters wait for full queues, or have no destination, on nodes of 256 MiB'
side_section long jobs 'five million jobs of one key, a million scheduled ones, and many keys and schedules, on nodes of 256 MiB'
side_section long transient 'transient queues of gigabytes, and 2000 stalled subscribers, on nodes of 256 MiB'
side_section long envelope 'the load suite: two minutes from seed 1, on nodes of 256 MiB'
side_section long runaways 'each kind of backlog beside a well-behaved application, on one node and on three (most need root)'

section long upgrades 'more rolling upgrades, refusals of older releases, and a kill at each write of a migration (needs strace)'
section long recipes "pika with the manual's programs, TLS, a lost site and the features for work queues"
section long pipe 'warren publish and warren consume, with real nodes'
section long up 'warren up with one to seven nodes, temporary clusters, and warren local'
section long image 'both container images, with health checks and volumes (needs root)'
section long page 'the web UI in Chromium'
section long windows "RabbitMQ's tutorials against warren.exe under Wine"
section long node 'amqplib for Node.js'
section long java "RabbitMQ's Java client and PerfTest"
section long ruby 'Bunny for Ruby'
section long python 'kombu, aio-pika and rstream'
section long celery 'Celery, with killed workers and nodes'
section long stomp "STOMP: stomp.py, stomp.js in Chromium and Spring's relay, with killed nodes"
section long amqp10 'AMQP 1.0: Qpid JMS, Qpid Proton, rhea, and the tests of two Go clients'
section long mqtt "MQTT: conformance beside Mosquitto, Paho, MQTT.js, and Mosquitto's clients and bridge, with killed nodes"
section long examples 'the programs in examples/, with a killed node'
section long fixtures 'warrentest and the pytest fixture, with a killed node'
section long conform 'AMQP conformance, and the integration tests of amqp091-go'
section long contract "the HTTP API, compared with RabbitMQ's recorded responses"
section long operations "Debian's Nagios plugins for RabbitMQ, RabbitMQ's node names and peer discovery"
section long puppet "Puppet's RabbitMQ module, which must converge"
section long manual 'the shell recipes of the manual and its programs for delays, on real nodes (needs root)'
section long links 'shovels between real nodes and ActiveMQ Artemis, with killed nodes'
section long partition 'network faults between real nodes (needs root)'
section long ordinary 'ordinary applications get the right results, and no protection engages (some need root or strace)'
section long haproxy 'pika behind the shipped HAProxy configuration, while one node is ill (needs root)'
section long alerts 'each alert, with Prometheus, real nodes and its incident (some need root)'
section long healthy 'twenty healthy applications and a rolling restart cause no warning and no incident (TIME=10m)'

section nightly slowrace 'unit tests at full size, with the race detector'
section nightly transfer '100 000 messages through warren consume and warren publish'
section nightly bitrot 'flipped bits in every file of a node (TRIALS=20)'
section nightly restart 'a rolling restart under load'
section nightly restores 'the same as volumes, 50 times'
section nightly growth 'a cluster that grows, shrinks, changes its replicas, and loses nodes or a zone'
section nightly platform 'the package under systemd and the chart under Kubernetes, in a guest (needs root and micromamba)'
section nightly scale 'the scale and write amplification benchmarks, at small sizes'
section nightly comparison 'the speed of ordinary applications, against earlier releases (OLD=) and RABBITMQ='
section nightly standby 'first copies of 5 GB and of 20 000 queues, and a frozen, slow or full standby, on nodes of 256 MiB'
section nightly loads 'the load suite: new seeds each day (TIME=20m), and the growth of CPU time'
section nightly limits "a node at each of its limits: the health checks, and the manual's remedy (some need root)"
section nightly backstop 'loads with each memory account switched off, and floods of objects that have none'
section nightly search 'the model checker: new seeds each day (TIME=20m, and as long for links)'
section nightly differential 'random programs on Warren and on the RabbitMQ at RABBITMQ_URL: new seeds each day (PROGRAMS=1000)'
section nightly topology "the HTTP calls of RabbitMQ's Messaging Topology Operator, on real nodes"
section nightly mutants 'the model checker against planted faults, of which it may miss one'

# shellcheck source=test/race.sh
. test/race.sh

GOVULNCHECK=golang.org/x/vuln/cmd/govulncheck@v1.11.0
CLIENTS=test/compat/clients
OTHER_SYSTEMS=(linux/arm darwin/arm64 windows/amd64) # linux/arm64 has no code that linux/amd64 and linux/arm lack
COMPARED_RELEASES=d688ae40,047a5a00,7ff4d343,5cda7a3c,994c2204 # ordinary applications must be about as fast as on the best of these
PLATFORM_RELEASE=994c2204 # the package and the chart are upgraded from this one
LINT_GOGC=400 # the linters allocate much and keep little
TEST_TAGS=browser,external,fixtures,nightly
# These tests are modules of their own, so that Warren does not require their tools. ./... omits them.
TEST_MODULES=(internal/tidy test/compat/topology test/install/alerts test/install/up test/page)

# unit_packages lists the packages whose tests start no real nodes. test/sim itself belongs to the sections of the
# model checker. The slowest packages come first, so that they do not run alone at the end. The go command
# ignores the repetition.
unit_packages() {
	printf 'warren/%s\n' node/integration/{lifecycle,durability,management,protocols} bridge/migration test/sim/scenarios broker/integration/{transfer,delivery} cmd/warren/ctl storage/raftlog storage/segment
	go list ./... | grep -vxE 'warren/test/(sim|ordinary|harness/nemesis|(bench|compat|faults|install)/.*)'
}

# core_packages lists the unit packages of the quick group. None of them links a whole node.
core_packages() { unit_packages | grep -E '^warren/(amqp|broker|cluster|fsm|storage)(/|$)' | grep -vE '/integration/(replication|transfer)$'; }

# race_packages omits a package that has no concurrency, and takes minutes with the race detector.
race_packages() { unit_packages | grep -vx warren/cmd/warren/config; }

# The unit tests run more tests at once than there are CPUs, because some wait for sockets and timeouts.
UNIT_FLAGS=(-p "$(($(nproc 2>/dev/null || getconf _NPROCESSORS_ONLN) + 1))" -parallel 8)

# unit_test PACKAGE... gives property tests a fixed seed, so that each run checks the same inputs.
unit_test() { RAPID_SEED=1 go_test -short -timeout 15m "${UNIT_FLAGS[@]}" "$@"; }

# In ./test.sh all, the scenarios get a third of a core, and then need over half an hour.
unit_race_test() { RAPID_SEED=1 race_test -short -timeout 90m "${UNIT_FLAGS[@]}" "$@"; }

# with_listed_seeds COMMAND... runs the model checker with the seeds of test/sim/seeds, and does not shrink failures.
with_listed_seeds() { SEEDS=${MODEL_SEEDS:-} SEED='' SCHEDULES='' TIME='' SCHEDULE='' SHRINK=0s "$@"; }

# lint COMMAND... runs a linter on all packages, with the tags that add tests.
lint() (
	export GOGC=$LINT_GOGC
	"$@" -tags $TEST_TAGS ./... || return
	for module in "${TEST_MODULES[@]}"; do
		(cd "$module" && "$@" -tags $TEST_TAGS ./...) || return
	done

	# The files of a race build are named one by one, because -race would analyse the standard library again.
	for directory in $(git grep -lE '^//go:build(.*[^!])\brace\b' '*.go' | sed 's|/[^/]*$||' | sort -u); do
		(cd "$directory" && "$@" $(go list -tags race -f '{{join .GoFiles " "}} {{join .TestGoFiles " "}}')) || return
	done
)

install_python_clients() { install_requirements $CLIENTS 'aio_pika, celery, kombu, rstream'; }

# Quick sections

section_tools() {
	go version && go mod download && once install_pika &&
		"$PYTHON" -c 'import pika, pytest, sys; print("Python", sys.version.split()[0], "pika", pika.__version__, "pytest", pytest.__version__)'
}

section_build() { once build_warren && "$WARREN_BINARY" version; }

section_core() { unit_test $(core_packages); }

section_model() { with_listed_seeds go_test -short -count=1 ./test/sim; }

section_pika() {
	local failed=0
	pytest_in test/compat/pika test_tutorials.py || failed=1
	pytest_in $CLIENTS test_pika.py || failed=1
	return $failed
}

# CI sections

section_vet() { lint go vet; }

section_staticcheck() { lint staticcheck; }

section_types() { GOGC=$LINT_GOGC go run -C internal/tidy ./typecheck "${OTHER_SYSTEMS[@]}"; }

section_upgrade() { installs strace strace && FROM='' process_test -parallel 4 -timeout 20m -skip '^TestLong' ./test/faults/upgrade; }

section_crashes() { installs strace strace && TORTURE_TIME=15s process_test -timeout 20m ./test/faults/torture; }

section_ruff() {
	install_python_clients && pip_install -r test/lint-requirements.txt || return
	"$PYTHON" -m ruff check --no-cache . && "$PYTHON" -m mypy --strict --cache-dir .venv/mypy-cache examples/python examples/testing/python
}

section_eslint() {
	local failed=0 programs=test/page/node_modules/.bin
	npm_install test/page || return
	$programs/eslint --config test/page/eslint.config.js management/page/files examples/node test/compat/{stomp,mqtt}/drivers/browser || failed=1
	$programs/tsc --project test/page || failed=1
	return $failed
}

section_tidy() { in_module internal/tidy go_test -count=1 .; }

# The long tests of cmd/warren/config check the manual's keys, so that package runs at full size.
section_unit() {
	local failed=0
	unit_test $(unit_packages | grep -vxF -e "$(core_packages)" -e warren/cmd/warren/config) || failed=1
	go_test ./cmd/warren/config || failed=1
	return $failed
}

# With -short, the suites run only their tests that start no nodes.
section_promises() {
	local failed=0
	in_module test/install/alerts go_test -short -count=1 . || failed=1
	in_module test/install/up go_test -short -count=1 . || failed=1
	go_test -short ./test/install/manual ./test/faults/envelope ./test/faults/balancer ./test/faults/changes || failed=1
	go_test -run TestRoleAccessMatchesDocs ./node/integration/management || failed=1
	pytest_in test/compat/differential test_allowances.py || failed=1
	install_python_clients && pytest_in $CLIENTS test_examples.py::test_the_python_excerpts_match_their_files || failed=1
	return $failed
}

section_simulate() { deterministic_test ./test/sim/scheduler && with_listed_seeds deterministic_test ./test/sim; }

section_race() {
	local failed=0
	check_race_sample && needs_c_compiler || return
	test_listed_tests unit_race_test || failed=1
	test_whole_packages unit_race_test || failed=1
	return $failed
}

# Long sections

# It vets only the packages that have files for other systems.
section_systems() {
	local target failed=0 unoptimized='-gcflags=all=-N -l -dwarf=false'
	for target in "${OTHER_SYSTEMS[@]}"; do
		echo "$target"
		(
			export GOOS=${target%/*} GOARCH=${target#*/} CGO_ENABLED=0
			go build "$unoptimized" ./... && go vet "$unoptimized" $(go list -f '{{if .IgnoredGoFiles}}{{.ImportPath}}{{end}}' ./...)
		) || failed=1
	done
	return $failed
}

# Fails if the code can reach a known vulnerability in a module or in Go itself.
section_vulnerabilities() {
	go mod verify && GOBIN=$TOOLS with_module_cache go install "$GOVULNCHECK" || return 1
	local status=0 output=$SCRATCH/govulncheck.txt
	"$TOOLS/govulncheck" ./... >"$output" 2>&1 || status=$?
	if [ $status -ne 0 ] && grep -q '^govulncheck: fetching vulnerabilities: Get ' "$output"; then
		skip govulncheck 'https://vuln.go.dev is unreachable'
		return
	fi
	cat "$output"
	return $status
}

section_races() { unit_race_test $(race_packages); }

section_racereach() {
	check_race_sample &&
		test_listed_tests cover_concurrent_packages "$SCRATCH/listed.cover" &&
		test_whole_packages cover_concurrent_packages "$SCRATCH/whole.cover" &&
		report_reach "$SCRATCH/listed.cover" "$SCRATCH/whole.cover"
}

# Runs the fixed cases, and starts schedules for 30 seconds. "make partition" and "make chaos" draw new seeds.
section_partition() {
	installs ip iproute2 && installs nft nftables || return
	SEED=${SEED:-1} PARTITION_TIME=30s process_test -p 1 -timeout 30m ./test/harness/nemesis ./test/faults/partition
}

section_ordinary() {
	optionally installs ip iproute2 && optionally installs strace strace || return
	APPS='' SURROUNDINGS='' process_test -timeout 20m -parallel 4 -skip 'TestComparison|TestHealthyServices' ./test/ordinary
}

section_recipes() {
	local failed=0
	pytest_in test/compat/pika --ignore test_tutorials.py || failed=1
	pytest_in $CLIENTS test_pika_keys.py test_pika_pipeline.py || failed=1
	install_python_clients && pytest_in $CLIENTS test_recipes.py || failed=1
	return $failed
}

section_pipe() { PIPE_AMQP='' MESSAGES='' process_test -timeout 5m ./test/install/pipe; }

section_up() { once build_warren && in_module test/install/up process_test -timeout 20m .; }

# An image needs a release build, which the tests make themselves unless bin/warren is one.
section_image() {
	in_module deploy/image go_test . || return
	needs apt-get && installs ip iproute2 || return
	unshare --mount --pid --net --fork true 2>/dev/null || skip containers 'need root and namespaces' || return
	if [ "${RELEASE:-}" = 1 ]; then once build_warren || return; else WARREN_BINARY=''; fi
	IMAGE=build go_test -v -count=1 -parallel 4 -timeout 20m ./test/install/image
}

section_chart() { test/install/kubernetes/chart check; }

# The incidents mostly wait.
section_alerts() {
	unpacks prometheus && unpacks promtool || return
	optionally installs strace strace && optionally installs openssl openssl || return
	promtool test rules deploy/prometheus/warren.test.yml && once build_warren || return
	HELM=$(test/install/kubernetes/chart helm) in_module test/install/alerts process_test -parallel 4 -timeout 3h .
}

section_page() {
	installs chromium chromium || return
	PATH=$PATH:/usr/sbin
	installs nginx nginx-light >/dev/null # the one test that needs nginx reports its own skip
	once build_warren && in_module test/page process_test -tags browser -parallel 3 -timeout 20m .
}

section_windows() {
	needs wine && needs x86_64-w64-mingw32-gcc || return
	test/install/windows/prepare bin/windows && once build_warren || return 1
	WARREN_WINDOWS=$PWD/bin/windows WARREN_BINARY=$PWD/test/install/windows/warren pytest_in test/compat/pika test_tutorials.py
}

section_node() { npm_install $CLIENTS/node && echo "Node.js $(node --version)" && pytest_in $CLIENTS test_node.py; }

section_java() { maven_install $CLIENTS/java && java -version 2>&1 | sed -n 1p && pytest_in $CLIENTS test_java.py; }

section_ruby() {
	needs ruby || return
	ruby -e 'require "bunny"; puts "#{RUBY_ENGINE} #{RUBY_VERSION}, bunny #{Bunny::VERSION}"' 2>/dev/null ||
		skip bunny 'not installed; run gem install bunny, or on Debian: apt-get install ruby-bunny' || return
	pytest_in $CLIENTS test_ruby.py
}

section_python() { install_python_clients && pytest_in $CLIENTS test_kombu.py test_aio_pika.py test_rstream.py; }

section_celery() { install_python_clients && pytest_in $CLIENTS test_celery.py; }

section_stomp() {
	install_requirements test/compat/stomp 'stomp, websocket' || return
	optionally installs chromium chromium && optionally npm_install test/compat/stomp/drivers/browser &&
		optionally maven_install test/compat/stomp/drivers/spring && pytest_in test/compat/stomp
}

# The Go clients' tests mostly wait, so they run beside the others, in a network namespace of their own.
section_amqp10() {
	local failed=0 folder=test/compat/amqp10 suites=
	once build_warren && installs gcc gcc && installs python3-config python3-dev && installs ip iproute2 || return
	install_requirements $folder rabbitmq_amqp_python_client || return
	optionally npm_install $folder/drivers/rhea && optionally maven_install $folder/drivers/jms || return
	if unshare --map-root-user --net true 2>/dev/null; then
		with_module_cache "$PYTHON" -B $folder/suites.py || return
		ISOLATED=1 pytest_in $folder test_suites.py >"$SCRATCH/suites.output" 2>&1 &
		suites=$!
	else
		skip 'the tests of the Go clients' 'need a network namespace'
	fi
	pytest_in $folder --ignore test_suites.py || failed=1
	if [ -n "$suites" ]; then
		wait "$suites" || failed=1
		cat "$SCRATCH/suites.output"
	fi
	return $failed
}

# The conformance cases mostly wait, so they run beside the clients.
section_mqtt() {
	local failed=0 folder=test/compat/mqtt cases
	PATH=$PATH:/usr/sbin
	once build_warren && once build_report && installs openssl openssl || return
	install_requirements $folder paho.mqtt || return
	optionally installs mosquitto mosquitto && optionally installs mosquitto_sub mosquitto-clients &&
		optionally installs chromium chromium && optionally npm_install $folder/drivers/browser &&
		with_module_cache go build -C $folder/drivers/go . || return
	go_test -count=1 -timeout 10m ./$folder/conform >"$SCRATCH/conform.output" 2>&1 &
	cases=$!
	pytest_in $folder || failed=1
	wait "$cases" || failed=1
	cat "$SCRATCH/conform.output"
	return $failed
}

section_examples() {
	optionally npm_install $CLIENTS/node && optionally maven_install $CLIENTS/java && pytest_in $CLIENTS test_examples.py
}

# warrentest and the Go example are separate modules, so ./... omits them.
section_fixtures() {
	local failed=0
	once build_warren && once build_report || return
	(cd examples/testing/go && go vet . warren/warrentest && process_test .) || failed=1
	pytest_in examples/testing/python || failed=1
	return $failed
}

# unpack_rabbitmqadmin adds the script from Debian's RabbitMQ package to PATH. Without it, its test skips.
unpack_rabbitmqadmin() {
	command -v apt-get >/dev/null || return 0
	(cd "$SCRATCH" && apt-get download rabbitmq-server && dpkg --extract rabbitmq-server_*.deb rabbitmq) >/dev/null &&
		grep -q '^#!.*python' "$SCRATCH/rabbitmq/usr/bin/rabbitmqadmin" && PATH=$SCRATCH/rabbitmq/usr/bin:$PATH
}

# The clients' own tests name foreign hosts, so they get only the loopback device.
section_conform() {
	local flags=()
	optionally installs ip iproute2 || return
	unpack_rabbitmqadmin
	if [ -z "${CONFORM_AMQP:-}" ] && unshare --map-root-user --net ip link set lo up 2>/dev/null; then
		process_test -run TestClientSuitesBuild ./test/compat/conform || return
		flags=(-exec "unshare --map-root-user --net sh -c 'ip link set lo up && GOPROXY=off exec \"\$@\"' sh")
	elif [ -z "${CONFORM_AMQP:-}" ]; then
		skip "the clients' own tests" 'need a network namespace'
		flags=(-skip 'TestAMQP091GoIntegration|TestRabbitHole')
	fi
	process_test "${flags[@]}" -timeout 20m ./test/compat/conform
}

section_contract() { once build_warren && go_test -count=1 -timeout 10m ./test/compat/contract; }

section_operations() {
	optionally installs check_rabbitmq_server nagios-plugins-rabbitmq && process_test -timeout 10m ./test/compat/operations
}

section_puppet() {
	installs ip iproute2 && installs puppet puppet-module-puppetlabs-rabbitmq && once build_warren || return
	[ -d /usr/share/puppet/modules/rabbitmq ] || skip "Puppet's module" 'on Debian: apt-get install puppet-module-puppetlabs-rabbitmq' || return
	unshare --map-root-user --net --pid --fork --mount-proc true 2>/dev/null || skip puppet 'needs namespaces' || return
	test/install/puppet/converge
}

# Each recipe runs up to five nodes. More than three recipes at once overload two CPUs.
section_manual() {
	local failed=0
	installs ip iproute2 && installs openssl openssl && installs curl curl && installs mosquitto_sub mosquitto-clients || return
	process_test -parallel 3 -timeout 10m -run TestRecipes ./test/install/manual || failed=1
	pytest_in test/compat/pika test_pages.py -k delay_recipes || failed=1
	return $failed
}

section_upgrades() { installs strace strace && FROM='' process_test -timeout 1h -run '^TestLong' ./test/faults/upgrade; }

section_migrate() { RABBITMQ_URL='' QUEUES='' MESSAGES='' process_test -timeout 10m ./test/faults/migration; }

section_links() {
	local folder=test/faults/links/artemis home=
	optionally maven_install $folder || return
	if [ -d $folder/lib ]; then
		home=$SCRATCH/artemis
		mkdir -p "$home" && tar -xzf $folder/lib/apache-artemis-*.tar.gz -C "$home" --strip-components 1 || return
	fi
	ARTEMIS_HOME=$home process_test -timeout 10m ./test/faults/links
}

section_deadletters() { process_test -timeout 30m -run TestMillionWaitingDeadLetters ./test/faults/envelope; }

section_jobs() { process_test -timeout 30m -run "TestJobsAtScale/${ONLY:-}" ./test/faults/envelope; }

section_transient() { process_test -timeout 30m -run TestTransientBacklogs ./test/faults/envelope; }

section_envelope() { SEED=1 TIME=2m LOADS='' LOAD='' OLD='' process_test -timeout 30m -run TestLoads ./test/faults/envelope; }

section_keeping() { process_test -parallel 1 -timeout 1h -run "TestKeeping/${ONLY:-}" ./test/faults/envelope; }

section_changes() {
	local failed=0
	once install_pika || return
	PYTHON=$PYTHON process_test -timeout 30m ./test/faults/changes || failed=1
	process_test -timeout 30m -run TestMillionMessagesChange ./test/faults/envelope || failed=1
	return $failed
}

section_runaways() { PATH=$PATH:/usr/sbin process_test -parallel 1 -timeout 1h -run "TestRunaways/${ONLY:-}" ./test/faults/envelope; }

section_healthy() { process_test -timeout 0 -run TestHealthyServices ./test/ordinary; }

section_haproxy() {
	PATH=$PATH:/usr/sbin
	installs ip iproute2 && installs nft nftables && installs haproxy haproxy && once install_pika || return
	PYTHON=$PYTHON process_test -parallel 3 -timeout 30m ./test/faults/balancer
}

section_chaos() { SEED=${SEED:-1} process_test -p 1 -parallel 4 -timeout 45m ./test/faults/chaos ./test/faults/failover; }

section_exhaustive() {
	RAFTLOG_TORTURE_TIME=15s go_test -timeout 1h "${UNIT_FLAGS[@]}" $(unit_packages)
}

section_seeds() {
	MODEL_SEEDS=all with_listed_seeds deterministic_test -v -skip 'TestStoredSchedules|TestDetectingSchedules' ./test/sim &&
		SEED=300 SCHEDULES=11 SHRINK=0s race_test -v -count=1 -timeout 20m -run TestSchedules ./test/sim
}

# Nightly sections

section_slowrace() { race_test -timeout 4h -p 2 $(race_packages); }

section_transfer() { PIPE_AMQP='' MESSAGES=100000 process_test -timeout 10m -run TestTransfer ./test/install/pipe; }

section_bitrot() { TRIALS=${TRIALS:-20} go_test -v -count=1 -timeout 12h -run TestFlippedBitsInEveryFile ./node/integration/durability; }

section_restart() { process_test -tags nightly -timeout 10m -run RollingRestart ./test/faults/upgrade; }

section_volumes() { process_test -timeout 45m ./test/faults/volumes; }

section_restores() { RESTORES=${RESTORES:-50} section_volumes; }

section_growth() { process_test -timeout 30m ./test/faults/growth; }

section_platform() {
	local work status=0
	[ "$(id -u)" -eq 0 ] && [ -c /dev/net/tun ] || skip 'the guest' 'needs root and /dev/net/tun' || return
	needs apt-get && needs micromamba || return
	installs ip iproute2 && installs ssh openssh-client && installs gcc gcc && installs mkfs.ext4 e2fsprogs && installs openssl openssl || return
	work=$(mktemp -d /var/tmp/warren-rig.XXXX) || return
	WORK=$work HELM='' PYTHON='' test/platform/run $PLATFORM_RELEASE || status=1
	if [ $status -eq 0 ]; then rm -rf --one-file-system "$work"; else echo "The logs are in $work/log."; fi
	return $status
}

# TIME is meant for the search section, but test/bench/scale reads it too.
section_scale() { TIME='' AMPLIFICATION=100000 process_test -p 1 -timeout 1h -skip TestStandbyBounds ./test/bench/scale ./test/bench/amplification ./test/bench/costs; }

section_comparison() {
	optionally installs ip iproute2 && optionally installs strace strace || return
	OLD=${OLD:-$COMPARED_RELEASES} process_test -timeout 4h -run TestComparison ./test/ordinary
}

section_standby() { TIME='' MEGABYTES=5000 QUEUES=20000 process_test -timeout 1h -run TestStandbyBounds ./test/bench/scale; }

section_backstop() { process_test -parallel 2 -timeout 1h -run TestBackstop ./test/faults/envelope; }

section_limits() { process_test -parallel 2 -timeout 2h -run "TestLimits/${ONLY:-}" ./test/faults/envelope; }

section_loads() {
	local failed=0 seed=${SEED:-$(date +%y%m%d)000}
	installs strace strace || return
	SEED=$seed TIME=${TIME:-20m} process_test -timeout 0 -run TestLoads ./test/faults/envelope || failed=1
	SEED=$seed TIME=5m process_test -timeout 0 -run TestGrowth ./test/faults/envelope || failed=1
	return $failed
}

# The first seed is derived from the date, so that each night covers different schedules.
section_search() {
	SEED=${SEED:-$(date +%y%m%d)00000} TIME=${TIME:-20m} deterministic_test -v -run 'Test(AMQP10|Block|Change|Clock|Handover|Interruption|Job|Link|MQTT|Promise|Standby|Stream|Undo)?Schedules' ./test/sim
}

section_differential() { SEED=${SEED:-$(date +%y%m%d)0000} pytest_in test/compat/differential --capture=no; }

section_topology() { once build_warren && in_module test/compat/topology process_test -timeout 10m .; }

section_mutants() { SCHEDULES='' go run ./test/sim/mutants; }
