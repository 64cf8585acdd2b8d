#!/usr/bin/env bash
# Runs Warren's tests. This file selects and schedules the sections, which are defined in test/sections.sh.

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
  ./test.sh failed     only the tests that failed in earlier runs
  ./test.sh vet pika   only the named sections, with all their output
  ./test.sh --list     list all sections

The quick sections need Go 1.27 and Python 3.15, and network access on the first run.
With RELEASE=1, as in CI and in "all", the tests run the binary that a release would ship.
END
}

SKIP=77 # the exit status of a section that cannot run on this machine

names=()
declare -A group_of title_of niceness_of

# section GROUP NAME TITLE registers the function section_NAME. Sections run in this order.
section() { names+=("$2") group_of[$2]=$1 title_of[$2]=$3; }

# A group can have three more sequences of sections. Each runs beside the sections that are registered after its first.
# side_section adds to the one with ordinary priority. low_section yields a little to real nodes; with a lower priority,
# its unit tests would time out. background_section only computes, and so uses the CPU time that the others leave.
side_section() { section "$@" && niceness_of[$2]=0; }
low_section() { section "$@" && niceness_of[$2]=2; }
background_section() { section "$@" && niceness_of[$2]=19; }

# shellcheck source=test/sections.sh
. test/sections.sh
# shellcheck source=test/failures.sh
. test/failures.sh

list() {
	local name group=''
	for name in "${names[@]}"; do
		[ "${group_of[$name]}" = "$group" ] || printf '%s:\n' "${group_of[$name]}"
		group=${group_of[$name]}
		printf '  %-16s %s\n' "$name" "${title_of[$name]}"
	done
}

# The arguments are checked before any section runs.
declare -A requested=() repeated=()
for argument in "${@:-quick}"; do
	case $argument in
	-h | --help) usage && exit ;;
	--list) list && exit ;;
	all) requested+=([quick]=yes [ci]=yes [long]=yes) RELEASE=1 ;;
	unit) requested+=([core]=yes [unit]=yes) ;;
	failed) select_failures ;;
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

is_requested() { is_named "$1" || is_named "${group_of[$1]}"; }

# A section that is also requested runs whole.
is_repeated() { [ -n "${repeated[$1]:-}" ] && ! is_requested "$1"; }

is_selected() { is_requested "$1" || is_repeated "$1"; }

selected=()
for name in "${names[@]}"; do
	if is_selected "$name"; then selected+=("$name"); fi
done
if [ ${#selected[@]} -eq 0 ]; then
	echo 'No section has failed.'
	exit
fi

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
# shellcheck source=test/output.sh
. test/output.sh

missing=$(
	check_go
	if is_selected tools || is_selected pika; then check_python; fi
)
if [ -n "$missing" ]; then
	echo "$missing" >&2
	exit 1
fi

# record NAME copies its input to the log of a section, and also shows it if the arguments name the section.
record() {
	if is_named "$1"; then tee "$LOGS/$1"; else cat >"$LOGS/$1"; fi
}

# run_section NAME runs a section, records its output and its result, and prints its line.
run_section() {
	local TIMEFORMAT='%0R %0U %0S' log=$LOGS/$1 result
	begin_steps "$1"

	{ time ("section_$1" 2>&1 | record "$1"; exit "${PIPESTATUS[0]}"); } 2>"$log.times"
	result=$(outcome $? "$log")
	echo "$result" >"$log.result"

	case $result in
	FAILED) keep_failure "$1" "$log" ;;
	ok*) forget_failure "$1" ;;
	esac
	show_result "$1" "$result"
}

# start_job COMMAND... runs a command in a process group of its own, which ends with this script.
start_job() {
	set -m
	"$@" </dev/null &
	set +m
}
trap 'for job in $(jobs -p); do kill -- "-$job"; done 2>/dev/null; rm -rf "$RUN"' EXIT

# sequence_of NAME prints the niceness of a section's sequence, or nothing for the first. A section that is named shows
# its output, so it runs in the first.
sequence_of() { is_named "$1" || echo "${niceness_of[$1]:-}"; }

# run_sequence NICENESS NAME... runs those of the sections that belong to it.
run_sequence() {
	local name
	renice -n "$1" -p "$BASHPID" >/dev/null 2>&1
	for name in "${@:2}"; do
		if [ "$(sequence_of "$name")" = "$1" ]; then (run_section "$name"); fi
	done
}

# run_group GROUP runs the selected sections of a group.
run_group() {
	local name sequence members=()
	local -A job_of=()
	for name in "${selected[@]}"; do
		if [ "${group_of[$name]}" = "$1" ]; then members+=("$name"); fi
	done

	for name in "${members[@]}"; do
		sequence=$(sequence_of "$name")
		if [ -z "$sequence" ]; then
			run_section "$name"
		elif [ -z "${job_of[$sequence]:-}" ]; then
			start_job run_sequence "$sequence" "${members[@]}"
			job_of[$sequence]=$!
		fi
	done
	[ ${#job_of[@]} -eq 0 ] || wait "${job_of[@]}"
}

echo "running: ${selected[*]}"
start_job show_progress
for group in quick ci long nightly; do run_group $group; done

summarize "${selected[@]}"
