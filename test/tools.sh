# shellcheck shell=bash
# The functions with which the sections in test/sections.sh install programs, build Warren and run tests.

STATICCHECK=honnef.co/go/tools/cmd/staticcheck@v0.8.2
PYTHON=$PWD/.venv/bin/python
PYTHON_MIN=$(<.python-version)

export WARREN_BINARY="$PWD/bin/warren"
export LONG_TESTS=1 # see internal/longtest; a section that omits the long tests passes -short
export PIP_NO_CACHE_DIR=1 # pip must not write outside the checkout

# The compiler, the linker and vet are short-lived, and spend a seventh of their time on collections that free little.
GOFLAGS="$(go env GOFLAGS) '-toolexec=env GOGC=off GOMEMLIMIT=1GiB'"
export GOFLAGS

# An ordinary run shares the build cache with "go run ./cmd/warren". With RELEASE=1, everything is compiled with the
# settings of deploy/package/go-build instead, so the tests, the image and the packages share one compilation.
GO_BUILD=(go build -ldflags '-s -w')
if [ "${RELEASE:-}" = 1 ]; then
	GO_BUILD=(deploy/package/go-build)
	GOFLAGS+=' -trimpath -gcflags=all=-dwarf=false'
	export CGO_ENABLED=0
fi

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

# unpacks PROGRAM is like installs, for a server whose Debian package of the same name would start a service. It only
# unpacks the package, and adds its programs to PATH.
unpacks() {
	PATH=$PATH:$SCRATCH/debian/usr/bin
	if ! command -v "$1" >/dev/null && command -v apt-get >/dev/null; then
		[ "$(id -u)" -ne 0 ] || apt-get update >/dev/null
		(cd "$SCRATCH" && apt-get download "$1" && dpkg --extract "$1"_*.deb debian) >/dev/null
	fi
	needs "$1"
}

# once FUNCTION calls the function unless it has already succeeded in this run.
once() { [ -e "$SCRATCH/$1.done" ] || { "$1" && touch "$SCRATCH/$1.done"; }; }

# with_module_cache COMMAND... lets go use the module cache if the proxy is unreachable.
with_module_cache() {
	local proxies
	proxies=$(go env GOPROXY) || return 1
	GOPROXY="${proxies//,/|}|file://$(go env GOMODCACHE)/cache/download" "$@"
}

build_warren() { "${GO_BUILD[@]}" -o "$WARREN_BINARY" ./cmd/warren; }

install_staticcheck() { GOBIN=$TOOLS with_module_cache go install "$STATICCHECK"; }

staticcheck() {
	once install_staticcheck && STATICCHECK_CACHE=${STATICCHECK_CACHE:-$(go env GOCACHE)/staticcheck} "$TOOLS/staticcheck" "$@"
}

build_report() { go build -o "$TOOLS/report" ./test/harness/report; }

# go_test [-v] ARGUMENT... runs go test and reports its skipped tests. The vet section covers vet.
go_test() { test_with run_go_test "$@"; }

# deterministic_test [-v] FLAG... PACKAGE is like go_test for one package, with the runtime of test/sim/overlay.
deterministic_test() { test_with run_deterministic_test "$@"; }

# test_with RUNNER [-v] ARGUMENT... runs Go tests as a step; see test/failures.sh.
test_with() (
	set -o pipefail
	runner=$1 verbose=false
	shift
	if [ "$1" = -v ]; then verbose=true && shift; fi
	once build_report && step unpassed_tests "$runner" "$@"
)

report() { "$TOOLS/report" -v="$verbose" -passed "$STEP/passed"; }

run_go_test() { go test -json -vet=off "$@" | report; }

# It takes only the flags of go test that the test binary has too, each with a value.
run_deterministic_test() (
	package=$(go list "${!#}") || return
	binary=$TOOLS/${package##*/}.$BASHPID.test flags=()
	while [ $# -gt 1 ]; do
		flags+=("-test.${1#-}" "$2")
		shift 2
	done

	go run ./test/sim/build -package "$package" -o "$binary" && cd "${package#warren/}" &&
		go tool test2json -p "$package" "$binary" -test.v=test2json "${flags[@]}" | report
)

needs_c_compiler() { command -v "$(go env CC)" >/dev/null || skip 'race detector' 'needs a C compiler; on Debian: apt-get install gcc'; }

# race_test ARGUMENT... runs go_test with the race detector, which would otherwise sleep for a second after each package.
race_test() {
	needs_c_compiler && once build_report && GORACE="atexit_sleep_ms=0 ${GORACE:-}" CGO_ENABLED=1 go_test "$@" -race
}

# process_test ARGUMENT... runs Go tests that start bin/warren.
process_test() { once build_warren && go_test -v -count=1 "$@"; }

# in_module DIRECTORY COMMAND... runs go_test or process_test in one of TEST_MODULES.
in_module() { once build_report && (cd "$1" && "${@:2}"); }

pip_install() { "$PYTHON" -m pip install --quiet --disable-pip-version-check "$@"; }

# check_go and check_python print what is missing, and then fail.
check_go() {
	local problem
	command -v go >/dev/null || { echo 'Go is not installed; see https://go.dev/dl/' && return 1; }
	problem=$(go list -m 2>&1) || { echo "this Go cannot build Warren; see https://go.dev/dl/: $problem" && return 1; }
}

check_python() {
	has_venv && return
	is_recent_python python3 ||
		{ echo "python3 must be Python $PYTHON_MIN or later; see https://www.python.org/downloads/" && return 1; }
	python3 -c 'import ensurepip, venv' 2>/dev/null ||
		{ echo 'Python cannot create a virtual environment; on Debian: apt-get install python3-venv' && return 1; }
}

is_recent_python() { "$1" -c "import sys; sys.exit(sys.version_info < (${PYTHON_MIN/./, }))" 2>/dev/null; }

has_venv() { is_recent_python "$PYTHON" && "$PYTHON" -c 'import pip' 2>/dev/null; }

create_venv() { has_venv || { check_python && python3 -m venv --clear .venv; }; }

# install_pika installs the newest pika. Without network access, the installed version is used.
install_pika() {
	once create_venv || return
	pip_install --upgrade -r test/compat/pika/requirements.txt || "$PYTHON" -c 'import pika, pytest'
}

# install_requirements DIRECTORY MODULES installs pika and a directory's requirements. Without network access, it is
# enough that Python can import the modules.
install_requirements() {
	once install_pika || return
	pip_install -r "$1/requirements.txt" || "$PYTHON" -c "import $2"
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
pytest_in() { once install_pika && once build_warren && step run_pytest "$@"; }

# The cache is empty unless the step is repeated, and --last-failed then selects all tests.
run_pytest() {
	local prefix=()
	[ -z "${ISOLATED:-}" ] || prefix=(unshare --map-root-user --net sh -c 'ip link set lo up && exec "$@"' sh)
	(cd "$1" && "${prefix[@]}" "$PYTHON" -B -m pytest --no-fold-skipped --color=no -W 'ignore:BlockingConnection is deprecated' \
		-o cache_dir="$STEP/pytest" --last-failed --continue-on-collection-errors "${@:2}")
}
