#!/usr/bin/env bash
# Runs Warren's tests. The sections are defined in test/sections.sh.

# This check must also work in the Bash 3.2 of macOS, and in sh.
case ${BASH_VERSION:-none} in
none | [0-3].* | 4.[0-3].*)
	echo "test.sh: Bash 4.4 or later is needed, found ${BASH_VERSION:-another shell}; on macOS: brew install bash" >&2
	exit 1
	;;
esac

set -u
cd "$(dirname "$0")" || exit 1

usage() {
	cat <<'END'
Usage: ./test.sh [NAME...]

  ./test.sh            check that Warren works: the quick sections
  ./test.sh unit       all unit tests; the quick sections have only those of the core
  ./test.sh ci         the sections that CI adds to the quick ones
  ./test.sh all        the quick, the ci and the long sections
  ./test.sh nightly    the searches and benchmarks that take hours
  ./test.sh vet pika   only the named sections, with all their output
  ./test.sh --list     list all sections

The quick sections need Go 1.27 and Python 3.15, and network access on the first run.
With RELEASE=1, as in CI and in "all", the tests run the binary that a release would ship.
END
}

SKIP=77 # the exit status of a section that cannot run on this machine
FAILURE='^ *--- FAIL|^FAIL\b|^panic:|WARNING: DATA RACE|^(FAILED|ERROR) '
ROUTINE=' level=(DEBUG|INFO|WARN) |^=== |^ *--- PASS|^ok  '
TOTALS='^(=+ )?[0-9]+ (passed|failed|skipped)' # the last line of pytest and of test/harness/report
PROGRESS_SECONDS=15 # between two lines of progress, if the output is no terminal
SKIPS_SHOWN=5 # per section

names=()
declare -A group_of title_of niceness_of

# section GROUP NAME TITLE registers the function section_NAME. Sections run in this order.
section() { names+=("$2") group_of[$2]=$1 title_of[$2]=$3; }

# A group can have a second sequence of sections, which runs beside the sections that are registered after it.
# waiting_section adds one that mostly waits. background_section adds one that only computes: it has the lowest
# priority, and so uses the CPU time that the others leave.
waiting_section() { section "$@" && niceness_of[$2]=0; }
background_section() { section "$@" && niceness_of[$2]=19; }

# shellcheck source=test/sections.sh
. test/sections.sh

list() {
	local name group=''
	for name in "${names[@]}"; do
		[ "${group_of[$name]}" = "$group" ] || printf '%s:\n' "${group_of[$name]}"
		group=${group_of[$name]}
		printf '  %-16s %s\n' "$name" "${title_of[$name]}"
	done
}

# The arguments are checked before any section runs.
declare -A requested
for argument in "${@:-quick}"; do
	case $argument in
	-h | --help) usage && exit ;;
	--list) list && exit ;;
	all) requested+=([quick]=yes [ci]=yes [long]=yes) RELEASE=1 ;;
	*)
		if ! printf '%s\n' "${names[@]}" "${group_of[@]}" | grep -Fx -e "$argument" >/dev/null; then
			echo "test.sh: unknown section '$argument'; run ./test.sh --list to see the names" >&2
			exit 2
		fi
		requested[$argument]=yes
		;;
	esac
done

is_named() { [ -n "${requested[$1]:-}" ]; }

is_selected() { is_named "$1" || is_named "${group_of[$1]}"; }

# As root on Linux, the script restarts itself in new PID and mount namespaces. When it exits
# for any reason, the kernel kills all processes that the tests started and removes their mounts.
ISOLATE=(setpriv --pdeathsig KILL unshare --mount --pid --fork --kill-child --mount-proc)
if [ -z "${WARREN_TEST_RUN:-}" ]; then
	RUN=$(mktemp -d) || exit 1
	trap 'rm -rf "$RUN"' EXIT
	if "${ISOLATE[@]}" true 2>/dev/null; then
		set -m # without job control, background processes ignore Ctrl-C
		WARREN_TEST_RUN=$RUN "${ISOLATE[@]}" "$BASH" ./test.sh "$@" </dev/null &
		trap 'kill -KILL $!; exit 130' INT
		trap 'kill -KILL $!; exit 143' TERM HUP
		wait $!
		exit
	fi
else
	RUN=$WARREN_TEST_RUN
fi
# LOGS has the output and the result of each section, and only this script writes there. Sections install programs
# in TOOLS, and keep other files in SCRATCH.
LOGS=$RUN/logs TOOLS=$RUN/tools SCRATCH=$RUN/scratch
mkdir "$LOGS" "$TOOLS" "$SCRATCH" || exit 1

# shellcheck source=test/tools.sh
. test/tools.sh

missing=$(
	check_go
	if is_selected tools || is_selected pika || is_selected protocols; then check_python; fi
)
if [ -n "$missing" ]; then
	echo "$missing" >&2
	exit 1
fi

# record NAME copies its input to the log of a section, and also shows it if the arguments name the section.
record() {
	if is_named "$1"; then tee "$LOGS/$1"; else cat >"$LOGS/$1"; fi
}

# outcome STATUS LOG prints the result of a section. Both pytest and test/harness/report write one
# "SKIPPED name - reason" line for each skipped test, and "N passed" if any test passed.
outcome() {
	local skips
	skips=$(grep -ac '^SKIPPED ' "$2")
	if [ "$1" -ne 0 ] && [ "$1" -ne $SKIP ]; then
		echo FAILED
	elif [ "$1" -eq 0 ] && [ "$skips" -eq 0 ]; then
		echo ok
	elif grep -aqE '^[1-9][0-9]* passed' "$2"; then
		echo "ok, $skips skipped"
	else
		echo skipped
	fi
}

# show_skips LOG prints the first skipped tests of a section, with their reasons.
show_skips() {
	grep -a '^SKIPPED ' "$1" | awk -v shown=$SKIPS_SHOWN '
		NR <= shown { sub(/^SKIPPED /, "    "); print }
		END { if (NR > shown) printf "    and %d more, which the section lists if it runs by name\n", NR - shown }'
}

# explain LOG prints the failures of a section. It omits the nodes' routine log lines, which would separate
# a failure from its message.
explain() {
	if grep -aqE "$FAILURE" "$1"; then
		grep -avE "$ROUTINE" "$1" | grep -aE -B 40 -A 25 "$FAILURE" | tail -n 200
	else
		tail -n 60 "$1"
	fi
}

# count_tests KIND LOG... prints the number of tests that passed, failed or were skipped.
count_tests() { grep -ahE "$TOTALS" "${@:2}" | grep -oE "[0-9]+ $1" | awk '{ sum += $1 } END { print sum + 0 }'; }

# On a terminal, each line replaces the line of progress.
ERASE=''
if [ -t 1 ]; then ERASE=$'\e[K'; fi

# run_section NAME runs a section, records its output and its result, and prints its line.
run_section() {
	local TIMEFORMAT='%0R %0U %0S' log=$LOGS/$1 result elapsed user system tests
	{ time ("section_$1" 2>&1 | record "$1"; exit "${PIPESTATUS[0]}"); } 2>"$log.times"
	result=$(outcome $? "$log")
	echo "$result" >"$log.result"
	read -r elapsed user system < <(tail -n 1 "$log.times")
	tests="$(count_tests '(passed|failed)' "$log") tests"
	printf '%s%-15s %-7s %10s %4d s %5d s of CPU   %s\n' "$ERASE" "$1" "$result" "${tests#0 tests}" "$elapsed" "$((user + system))" "${title_of[$1]}"
	show_skips "$log"
}

# running_sections prints the sections that run without showing their output.
running_sections() {
	local name packages separator=''
	for name in "${names[@]}"; do
		if [ ! -e "$LOGS/$name" ] || [ -e "$LOGS/$name.result" ] || is_named "$name"; then continue; fi
		printf '%s%s' "$separator" "$name"
		packages=$(grep -ac '^ok  ' "$LOGS/$name") && printf ' (packages done: %d)' "$packages"
		separator=', '
	done
}

# show_progress names the running sections until this script ends.
show_progress() {
	local period=$PROGRESS_SECONDS end=$'\n' running
	if [ -t 1 ]; then period=1 end=$'\r'; fi
	while sleep "$period" && kill -0 $$ 2>/dev/null; do
		running=$(running_sections)
		[ -z "$running" ] || printf '%s    after %d s: %s%s' "$ERASE" "$SECONDS" "$running" "$end"
	done
}

# start_job COMMAND... runs a command in a process group of its own, which ends with this script.
start_job() {
	set -m
	"$@" </dev/null &
	set +m
}
trap 'for job in $(jobs -p); do kill -- "-$job"; done 2>/dev/null; rm -rf "$RUN"' EXIT

# A section that is named shows its output, so it runs in the first sequence.
in_second_sequence() { [ -n "${niceness_of[$1]:-}" ] && ! is_named "$1"; }

# run_second_sequence NAME... runs those of the sections that belong to it.
run_second_sequence() {
	local name
	for name in "$@"; do
		in_second_sequence "$name" || continue
		(
			renice -n "${niceness_of[$name]}" -p "$BASHPID" >/dev/null 2>&1
			run_section "$name"
		)
	done
}

# run_group GROUP runs the selected sections of a group.
run_group() {
	local name members=() job=''
	for name in "${selected[@]}"; do
		if [ "${group_of[$name]}" = "$1" ]; then members+=("$name"); fi
	done
	for name in "${members[@]}"; do
		if ! in_second_sequence "$name"; then
			run_section "$name"
		elif [ -z "$job" ]; then
			start_job run_second_sequence "${members[@]}"
			job=$!
		fi
	done
	[ -z "$job" ] || wait "$job"
}

selected=()
for name in "${names[@]}"; do
	if is_selected "$name"; then selected+=("$name"); fi
done

echo "running: ${selected[*]}"
start_job show_progress
for group in quick ci long nightly; do run_group $group; done

passed=0 skipped=0 failed=0
for name in "${selected[@]}"; do
	case $(cat "$LOGS/$name.result") in
	ok*) passed=$((passed + 1)) ;;
	skipped) skipped=$((skipped + 1)) ;;
	*)
		failed=$((failed + 1))
		printf '\n== why %s failed; "./test.sh %s" repeats it with all output\n' "$name" "$name"
		explain "$LOGS/$name"
		;;
	esac
done

logs=("${selected[@]/#/$LOGS/}")
printf '\nsections: %d passed, %d failed, %d skipped\n' "$passed" "$failed" "$skipped"
printf 'tests: %d passed, %d failed, %d skipped\n' \
	"$(count_tests passed "${logs[@]}")" "$(count_tests failed "${logs[@]}")" "$(count_tests skipped "${logs[@]}")"
echo "time: $SECONDS s"
if is_selected core && ! is_selected unit; then echo 'To run the other unit tests too: ./test.sh unit'; fi
[ "$failed" -eq 0 ] && [ "$passed" -gt 0 ]
