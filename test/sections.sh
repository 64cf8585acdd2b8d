# shellcheck shell=bash
# The sections of test.sh, which sources this file. To add one, write a function section_NAME
# and register it below. A section sets up everything that it needs, so it can run alone.

section quick tools 'Go modules, and Python packages in .venv'
section quick build 'bin/warren'
section quick vet 'go vet'
section quick staticcheck 'staticcheck'
section quick ruff 'ruff and mypy on the Python files'
section quick unit 'unit tests, including clusters inside one process'
section quick model 'the model checker: stored schedules and seeds 1 to 40'
section quick pipe 'warren publish and warren consume, with real nodes'
section quick pika "pika against three real nodes: the tutorials, TLS and a killed leader"

section long vulnerabilities 'govulncheck'
section long race 'unit tests with the race detector, including the slowest ones'
section long torture 'the Raft log under kills and power loss'
section long simulate 'the model checker: seeds 41 to 310'
section long up 'warren up with one to seven nodes, temporary clusters, and warren local'
section long image 'the container image, with health checks and volumes (needs root)'
section long page 'the web UI: eslint, tsc and Chromium'
section long windows "RabbitMQ's tutorials against warren.exe under Wine"
section long node 'amqplib for Node.js'
section long java "RabbitMQ's Java client and PerfTest"
section long ruby 'Bunny for Ruby'
section long python 'kombu, aio-pika and rstream'
section long celery 'Celery, with killed workers and nodes'
section long stomp "STOMP: stomp.py, stomp.js in Chromium and Spring's relay, with killed nodes"
section long amqp10 'AMQP 1.0: Qpid JMS, Qpid Proton, rhea, and the tests of two Go clients'
section long mqtt "MQTT: conformance beside Mosquitto, Paho, MQTT.js in Chromium and Mosquitto's clients, with killed nodes"
section long examples 'the programs in examples/, with a killed node'
section long fixtures 'warrentest and the pytest fixture, with a killed node'
section long conform 'AMQP conformance, and the integration tests of amqp091-go'
section long contract "the HTTP API, compared with RabbitMQ's recorded responses"
section long systems 'build and vet for linux/arm, macOS and Windows'
section long manual 'the shell recipes of the manual, on real nodes (needs root)'
section long upgrade 'a rolling upgrade, and data directories of earlier versions'
section long migrate 'warren migrate between two Warren clusters, with cut connections and killed nodes'
section long crashes 'real nodes under kills and power loss at any write (needs strace)'
section long partition 'network faults between real nodes (needs root)'
section long links 'a shovel between two clusters of real nodes, with killed nodes'
section long envelope 'the load suite: two minutes from seed 1, on nodes of 256 MiB'
section long chaos 'real nodes that are killed, frozen and restarted'

section nightly exhaustive 'unit tests without -short: more crash points and larger inputs'
section nightly transfer '100 000 messages through warren consume and warren publish'
section nightly bitrot 'flipped bits in every file of a node (TRIALS=20)'
section nightly restart 'a rolling restart under load'
section nightly growth 'a cluster that grows, shrinks, changes its replicas, and loses nodes or a zone'
section nightly scale 'the scale and write amplification benchmarks, at small sizes'
section nightly loads 'the load suite: new seeds each day (TIME=20m), and the growth of CPU time'
section nightly search 'the model checker: new seeds each day (TIME=20m, and as long for links)'
section nightly mutants 'the model checker against planted faults, of which it may miss one'

STATICCHECK=honnef.co/go/tools/cmd/staticcheck@v0.8.2
GOVULNCHECK=golang.org/x/vuln/cmd/govulncheck@v1.11.0
PYTHON=$PWD/.venv/bin/python
CLIENTS=test/compat/clients

# The unit sections omit the following tests, so that any skip that they report is a real gap.
# Packages whose tests start real nodes, except for the tests in SHORT_TESTS and the unit tests of envelope:
PROCESS_PACKAGES='(bench|compat|faults|install)/(amplification|chaos|conform|contract|envelope|failover|growth|image|links|migration|mqtt/conform|partition|pipe|rabbitmq|scale|torture|up|upgrade)|harness/nemesis'
SHORT_TESTS='^(TestShiftWallClock|TestManifestMatchesChart)$'
# Entry points of child processes, and tests that need another broker's address:
INDIRECT_TESTS='^(TestWorker|TestFatalChild|TestTortureChild|TestModelAgainstRabbitMQ|TestAddresses)$'
# Tests that another section runs:
SECTION_TESTS='^(TestTorture.*|Test(Stored|AMQP10|Link)?Schedules|TestFlippedBitsInEveryFile.*|TestRecipes)$'
EXHAUSTIVE_TESTS='^(TestRestoreDefinitionsLargerThanRequest|TestRefusalsBeforeDelayedRedeliveryCauseNoDuplicates)$'
RACE_TESTS='^TestPoolSurvivesFailedJob$/^race$'
# The slowest unit tests, which the race section runs and the quick run omits:
SLOW_TESTS='^(TestDamagedLeaderStepsDownAndIsRebuilt'
SLOW_TESTS+='|TestRestartFromSnapshotReadsNoBodies|TestLaggingFollowerGetsSnapshotBodies'
SLOW_TESTS+='|TestRestartedNodePullsBodiesAndLeads|TestInjectAndHeal)$'

export WARREN_BINARY="$PWD/bin/warren"
export PIP_NO_CACHE_DIR=1 # pip must not write outside the checkout

# Helpers

# skip NAME REASON reports a test or a tool that cannot run here.
skip() {
	echo "SKIPPED $1 - $2"
	return "$SKIP"
}

# needs PROGRAM skips if the program is not installed.
needs() { command -v "$1" >/dev/null || skip "$1" 'not installed'; }

# installs PROGRAM PACKAGE is like needs, but as root it first installs the Debian package.
# Quick sections must not call it.
installs() {
	if ! command -v "$1" >/dev/null && [ "$(id -u)" -eq 0 ] && command -v apt-get >/dev/null; then
		{ apt-get update && apt-get install --yes "$2"; } >/dev/null
	fi
	command -v "$1" >/dev/null || skip "$1" "not installed; on Debian: apt-get install $2"
}

# once FUNCTION calls the function unless it has already succeeded in this run.
once() { [ -e "$SCRATCH/$1.done" ] || { "$1" && touch "$SCRATCH/$1.done"; }; }

# with_module_cache COMMAND... lets go use the module cache if the proxy is unreachable.
with_module_cache() {
	local proxies
	proxies=$(go env GOPROXY) || return 1
	GOPROXY="${proxies//,/|}|file://$(go env GOMODCACHE)/cache/download" "$@"
}

build_warren() { go build -o "$WARREN_BINARY" ./cmd/warren; }

install_staticcheck() { GOBIN=$TOOLS with_module_cache go install "$STATICCHECK"; }

staticcheck() {
	once install_staticcheck && STATICCHECK_CACHE=${STATICCHECK_CACHE:-$(go env GOCACHE)/staticcheck} "$TOOLS/staticcheck" "$@"
}

build_report() { go build -o "$TOOLS/report" ./test/harness/report; }

# go_test [-v] ARGUMENT... runs go test and reports its skipped tests. The vet section covers vet.
go_test() (
	set -o pipefail
	verbose=false
	if [ "$1" = -v ]; then verbose=true && shift; fi
	once build_report && go test -json -vet=off "$@" | "$TOOLS/report" -v=$verbose
)

# process_test ARGUMENT... runs Go tests that start bin/warren.
process_test() { once build_warren && go_test -v -count=1 "$@"; }

pip_install() { "$PYTHON" -m pip install --quiet --disable-pip-version-check "$@"; }

create_venv() {
	command -v python3 >/dev/null || { echo 'Python 3 is not installed' && return 1; }
	"$PYTHON" -c 'import pip' 2>/dev/null || python3 -m venv --clear .venv || {
		echo 'cannot create .venv; on Debian: apt-get install python3-venv'
		return 1
	}
}

# install_pika installs the newest pika. Without network access, the installed version is used.
install_pika() {
	once create_venv || return
	pip_install --upgrade -r test/compat/pika/requirements.txt || "$PYTHON" -c 'import pika, pytest'
}

install_linters() { once install_pika && pip_install -r test/lint-requirements.txt; }

install_python_clients() {
	once install_pika || return
	pip_install -r $CLIENTS/requirements.txt || "$PYTHON" -c 'import aio_pika, celery, kombu, rstream'
}

# npm_install DIRECTORY installs the locked packages unless they are up to date.
npm_install() {
	needs node && needs npm || return
	[ "$1/node_modules/.package-lock.json" -nt "$1/package-lock.json" ] ||
		npm ci --prefix "$1" --prefer-offline --silent --no-audit --no-fund
}

# maven_install DIRECTORY copies the dependencies into DIRECTORY/lib unless they are up to date.
maven_install() {
	needs java && needs mvn || return
	[ "$1/lib" -nt "$1/pom.xml" ] && return
	mvn --quiet --batch-mode -Dstyle.color=never -f "$1/pom.xml" dependency:copy-dependencies && touch "$1/lib"
}

# optionally COMMAND... runs an installer for tests that report their own skip if its tools are missing.
optionally() { "$@" >"$SCRATCH/install.output" || [ $? -eq "$SKIP" ] || { cat "$SCRATCH/install.output" && return 1; }; }

# pytest_in DIRECTORY ARGUMENT... runs Python tests against bin/warren. With ISOLATED=1, they run in a network
# namespace that has only loopback.
pytest_in() {
	local prefix=()
	[ -z "${ISOLATED:-}" ] || prefix=(unshare --map-root-user --net sh -c 'ip link set lo up && exec "$@"' sh)
	once install_pika && once build_warren || return
	(cd "$1" && "${prefix[@]}" "$PYTHON" -B -m pytest --no-fold-skipped --color=no -W 'ignore:BlockingConnection is deprecated' "${@:2}")
}

# unit_packages lists the packages with unit tests. The slowest come first, so that they
# do not run alone at the end.
unit_packages() {
	echo warren/node warren/broker warren/cluster
	go list ./... | grep -vxE "warren/(node|broker|cluster|test/($PROCESS_PACKAGES))"
}

# unit_test FLAG OMIT PACKAGE... runs the unit tests that do not match the pattern OMIT, with
# -race or -race=false. It runs more tests at once than there are CPUs, because many of them
# wait for elections and timeouts.
unit_test() {
	local failed=0
	go_test "$1" -short -p 4 -parallel 8 -timeout 15m -skip "$INDIRECT_TESTS|$SECTION_TESTS|$2" "${@:3}" || failed=1
	go_test "$1" -short -run "$SHORT_TESTS" ./test/harness/nemesis ./test/install/up || failed=1
	go_test "$1" -short -skip '^Test(Loads|Growth)$' ./test/faults/envelope || failed=1
	return $failed
}

# lint COMMAND... runs a linter on all packages. A linter compiles the tests, so with RACE=1 it uses the race
# detector's build, which the unit section then reuses. Two packages have other files in a normal build.
lint() {
	[ "${RACE:-}" = 1 ] && command -v "$(go env CC)" >/dev/null || { "$@" ./...; return; }
	GOFLAGS="$(go env GOFLAGS) -race" "$@" ./... && "$@" ./internal/buffer ./internal/socket
}

# before_section NAME runs in the main shell. The cross-compilation for the systems section
# starts early and at low priority, because the sections from page on are mostly idle.
before_section() {
	[ "$1" = page ] && selected systems || return 0
	touch "$SCRATCH/systems.output"
	(
		renice -n 19 -p "$BASHPID" >/dev/null
		cross_compile >"$SCRATCH/systems.output" 2>&1
		echo $? >"$SCRATCH/systems.status"
	) &
}

# cross_compile builds for other systems, and vets the packages that have files for them.
# linux/arm64 has no code that linux/amd64 and linux/arm do not cover.
cross_compile() {
	local target failed=0 unoptimized='-gcflags=all=-N -l -dwarf=false'
	for target in linux/arm darwin/arm64 windows/amd64; do
		echo "$target"
		(
			export GOOS=${target%/*} GOARCH=${target#*/} CGO_ENABLED=0
			go build "$unoptimized" ./... && go vet "$unoptimized" $(go list -f '{{if .IgnoredGoFiles}}{{.ImportPath}}{{end}}' ./...)
		) || failed=1
	done
	return $failed
}

# Quick sections

section_tools() {
	command -v go >/dev/null || { echo 'Go is not installed; see https://go.dev/dl/' && return 1; }
	go version && go mod download && once install_pika &&
		"$PYTHON" -c 'import pika, pytest, sys; print("Python", sys.version.split()[0], "pika", pika.__version__, "pytest", pytest.__version__)'
}

section_build() { once build_warren && "$WARREN_BINARY" version; }

section_vet() { lint go vet; }

section_staticcheck() { lint staticcheck; }

section_ruff() {
	once install_linters || return
	"$PYTHON" -m ruff check --no-cache . && "$PYTHON" -m mypy --strict --cache-dir .venv/mypy-cache examples/python examples/testing/python
}

section_unit() {
	if [ "${RACE:-}" = 1 ]; then
		section_race
	else
		unit_test -race=false "$EXHAUSTIVE_TESTS|$RACE_TESTS|$SLOW_TESTS" $(unit_packages)
	fi
}

section_model() {
	SEED=1 SCHEDULES=40 SHRINK=0s go_test -count=1 -timeout 10m -run 'Test(Stored)?Schedules' ./test/sim &&
		SEED=1 SCHEDULES=6 SHRINK=0s go_test -count=1 -timeout 10m -run TestLinkSchedules ./test/sim
}

section_pika() {
	local failed=0
	pytest_in test/compat/pika || failed=1
	pytest_in $CLIENTS test_pika.py test_pika_keys.py test_pika_pipeline.py || failed=1
	return $failed
}

# Long sections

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

section_race() {
	local failed=0 race=-race
	command -v "$(go env CC)" >/dev/null || skip 'race detector' 'needs a C compiler; on Debian: apt-get install gcc' || race=-race=false
	# The first two packages have no concurrency, and take minutes with the race detector.
	# internal/socket runs both ways, because it makes different system calls with the race detector.
	go_test ./internal/tidy ./cmd/warren/config ./internal/socket || failed=1
	unit_test $race "$EXHAUSTIVE_TESTS" $(unit_packages | grep -vxE 'warren/(internal/tidy|cmd/warren/config)') || failed=1
	return $failed
}

section_torture() { RAFTLOG_TORTURE_TIME=15s go_test -count=1 -run Torture -skip "$INDIRECT_TESTS" ./storage/...; }

# test/sim/mutants repeats the last seed of each workload.
section_simulate() {
	SEED=41 SCHEDULES=259 SHRINK=0s go_test -v -count=1 -timeout 15m -run TestSchedules ./test/sim &&
		SEED=300 SCHEDULES=11 SHRINK=0s go_test -v -race -count=1 -timeout 10m -run TestSchedules ./test/sim &&
		SEED=1 SCHEDULES=60 SHRINK=0s go_test -v -count=1 -timeout 10m -run TestAMQP10Schedules ./test/sim &&
		SEED=7 SCHEDULES=50 SHRINK=0s go_test -v -count=1 -timeout 10m -run TestLinkSchedules ./test/sim &&
		SEED=1 SCHEDULES=50 SHRINK=0s go_test -v -count=1 -timeout 10m -run TestMQTTSchedules ./test/sim &&
		SEED=1 SCHEDULES=24 SHRINK=0s go_test -v -count=1 -timeout 10m -run TestStreamSchedules ./test/sim &&
		go_test -count=1 -timeout 10m -skip "$INDIRECT_TESTS|$RACE_TESTS" ./test/sim/cluster ./test/sim/search
}

section_pipe() { PIPE_AMQP='' MESSAGES='' process_test -timeout 5m ./test/install/pipe; }

section_transfer() { PIPE_AMQP='' MESSAGES=100000 process_test -timeout 10m -run TestTransfer ./test/install/pipe; }

section_up() { process_test -timeout 20m ./test/install/up; }

section_image() {
	needs apt-get && installs ip iproute2 || return
	unshare --mount --pid --net --fork true 2>/dev/null || skip containers 'need root and namespaces' || return
	IMAGE=build process_test -parallel 4 -timeout 10m ./test/install/image
}

# The build tag keeps the browser libraries out of the quick sections, so this section also lints its tests.
section_page() {
	local failed=0
	go vet -tags browser ./test/page && staticcheck -tags browser ./test/page || failed=1
	npm_install test/page
	case $? in
	0)
		test/page/node_modules/.bin/eslint --config test/page/eslint.config.js management/page/files examples/node test/compat/{stomp,mqtt}/drivers/browser || failed=1
		test/page/node_modules/.bin/tsc --project test/page || failed=1
		;;
	"$SKIP") ;;
	*) failed=1 ;;
	esac
	installs chromium chromium || return $((failed ? 1 : SKIP))
	PATH=$PATH:/usr/sbin
	installs nginx nginx-light >/dev/null # the one test that needs nginx reports its own skip
	process_test -tags browser -parallel 3 -timeout 20m ./test/page || failed=1
	return $failed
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

section_python() { once install_python_clients && pytest_in $CLIENTS test_kombu.py test_aio_pika.py test_rstream.py; }

section_celery() { once install_python_clients && pytest_in $CLIENTS test_celery.py; }

section_stomp() {
	once install_pika || return
	pip_install -r test/compat/stomp/requirements.txt || "$PYTHON" -c 'import stomp, websocket' || return
	optionally installs chromium chromium && optionally npm_install test/compat/stomp/drivers/browser &&
		optionally maven_install test/compat/stomp/drivers/spring && pytest_in test/compat/stomp
}

# The Go clients' tests mostly wait, so they run beside the others, in a network namespace of their own.
section_amqp10() {
	local failed=0 folder=test/compat/amqp10 suites=
	once install_pika && once build_warren && installs gcc gcc && installs python3-config python3-dev && installs ip iproute2 || return
	pip_install -r $folder/requirements.txt || "$PYTHON" -c 'import rabbitmq_amqp_python_client' || return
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
	once install_pika && once build_warren && once build_report && installs openssl openssl || return
	pip_install -r $folder/requirements.txt || "$PYTHON" -c 'import paho.mqtt' || return
	optionally installs mosquitto mosquitto && optionally installs mosquitto_sub mosquitto-clients &&
		optionally installs chromium chromium && optionally npm_install $folder/drivers/browser &&
		with_module_cache go build -C $folder/drivers/go . || return
	go_test -count=1 -timeout 10m -skip "$INDIRECT_TESTS" ./$folder/conform >"$SCRATCH/conform.output" 2>&1 &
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
	pytest_in examples/testing/python -p no:cacheprovider || failed=1
	return $failed
}

section_conform() { process_test -timeout 20m ./test/compat/conform; }

section_contract() { once build_warren && go_test -count=1 -timeout 10m ./test/compat/contract; }

section_systems() {
	[ -e "$SCRATCH/systems.output" ] || { cross_compile; return; }
	until [ -s "$SCRATCH/systems.status" ]; do sleep 1; done
	cat "$SCRATCH/systems.output"
	return "$(cat "$SCRATCH/systems.status")"
}

# Each recipe runs up to five nodes. More than three recipes at once overload two CPUs.
section_manual() {
	installs ip iproute2 && installs openssl openssl && installs curl curl && installs mosquitto_sub mosquitto-clients || return
	process_test -parallel 3 -timeout 10m -run TestRecipes ./test/install/manual
}

# TestMakeFixtures belongs to make fixtures.
section_upgrade() { process_test -timeout 10m -skip 'RollingRestart|TestMakeFixtures' ./test/faults/upgrade; }

section_migrate() { RABBITMQ_URL='' QUEUES='' MESSAGES='' process_test -timeout 10m ./test/faults/migration; }

section_crashes() { installs strace strace && TORTURE_TIME=15s process_test -timeout 20m ./test/faults/torture; }

# Runs the fixed cases, and starts schedules for 30 seconds. "make partition" and "make chaos" draw new seeds.
section_partition() {
	installs ip iproute2 && installs nft nftables || return
	SEED=${SEED:-1} PARTITION_TIME=30s process_test -p 1 -timeout 30m ./test/harness/nemesis ./test/faults/partition
}

section_links() { process_test -timeout 10m ./test/faults/links; }

section_envelope() { SEED=1 TIME=2m LOADS='' LOAD='' OLD='' process_test -timeout 30m -run TestLoads ./test/faults/envelope; }

section_chaos() { SEED=${SEED:-1} process_test -p 1 -parallel 4 -timeout 45m ./test/faults/chaos ./test/faults/failover; }

# Nightly sections

section_exhaustive() {
	go_test -count=1 -p 2 -timeout 2h -skip "$INDIRECT_TESTS|$SECTION_TESTS|$RACE_TESTS" $(unit_packages)
}

section_bitrot() { TRIALS=${TRIALS:-20} go_test -v -count=1 -timeout 12h -run TestFlippedBitsInEveryFile ./node; }

section_restart() { process_test -timeout 10m -run RollingRestart ./test/faults/upgrade; }

section_growth() { process_test -timeout 30m ./test/faults/growth; }

# TIME is meant for the search section, but test/bench/scale reads it too.
section_scale() { TIME='' AMPLIFICATION=100000 process_test -p 1 -timeout 1h ./test/bench/scale ./test/bench/amplification; }

section_loads() {
	local failed=0 seed=${SEED:-$(date +%y%m%d)000}
	SEED=$seed TIME=${TIME:-20m} process_test -timeout 0 -run TestLoads ./test/faults/envelope || failed=1
	SEED=$seed TIME=5m process_test -timeout 0 -run TestGrowth ./test/faults/envelope || failed=1
	return $failed
}

# The first seed is derived from the date, so that each night covers different schedules.
section_search() {
	SEED=${SEED:-$(date +%y%m%d)00000} TIME=${TIME:-20m} go_test -v -count=1 -timeout 0 -run 'Test(AMQP10|Link|Stream)?Schedules' ./test/sim
}

section_mutants() { SCHEDULES='' go run ./test/sim/mutants; }
