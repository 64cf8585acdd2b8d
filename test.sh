#!/usr/bin/env bash
# Runs Warren's tests. The sections are defined in test/sections.sh.
set -u
cd "$(dirname "$0")" || exit 1

usage() {
	cat <<'END'
Usage: ./test.sh [NAME...]

  ./test.sh            check that Warren works: the quick sections
  ./test.sh ci         the sections that CI adds to the quick ones
  ./test.sh all        the quick, the ci and the long sections
  ./test.sh nightly    the searches and benchmarks that take hours
  ./test.sh vet unit   only the named sections, with all their output
  ./test.sh --list     list all sections

The quick sections need Go and Python 3, and network access on the first run.
With RELEASE=1, as in CI and in "all", the tests run the binary that a release would ship.
END
}

SKIP=77 # the exit status of a section that cannot run on this machine
FAILURE='^ *--- FAIL|^FAIL\b|^panic:|WARNING: DATA RACE|^(FAILED|ERROR) '
ROUTINE=' level=(DEBUG|INFO|WARN) |^=== |^ *--- PASS'
SKIPS_SHOWN=5 # per section

names=()
declare -A group_of title_of runs_in_background

# section GROUP NAME TITLE registers the function section_NAME. Sections run in this order.
section() { names+=("$2") group_of[$2]=$1 title_of[$2]=$3; }

# background_section registers a section that only computes. Such sections run one after another at the lowest
# priority, and so use the CPU time that the other sections leave while they wait.
background_section() { section "$@" && runs_in_background[$2]=yes; }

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

# record NAME copies its input to the log of a section, and also shows it if the arguments name the section.
record() {
	if [ -n "${requested[$1]:-}" ]; then tee "$LOGS/$1"; else cat >"$LOGS/$1"; fi
}

# run_section NAME runs a section. It records the output, and a result with the exit status and the times.
run_section() {
	local TIMEFORMAT='%0R %0U %0S' status
	{ time ("section_$1" 2>&1 | record "$1"; exit "${PIPESTATUS[0]}"); } 2>"$LOGS/$1.times"
	status=$?
	echo "$status $(<"$LOGS/$1.times")" >"$LOGS/$1.result"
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

passed=0 skipped=0 failed=()

# report_section NAME prints the line of a section that has run, and counts it.
report_section() {
	local status=1 elapsed=0 user=0 system=0 result
	read -r status elapsed user system <"$LOGS/$1.result"
	result=$(outcome "$status" "$LOGS/$1")
	printf '%-15s %-7s %4d s %5d s of CPU   %s\n' "$1" "$result" "$elapsed" "$((user + system))" "${title_of[$1]}"
	show_skips "$LOGS/$1"
	case $result in
	ok*) passed=$((passed + 1)) ;;
	skipped) skipped=$((skipped + 1)) ;;
	*) failed+=("$1") ;;
	esac
}

# show_progress TEXT writes a line on a terminal, which the next line replaces.
show_progress() { [ ! -t 1 ] || printf '\e[K%s\r' "$1"; }

foreground=() background=() background_job=''
for name in "${names[@]}"; do
	if [ -n "${requested[$name]:-}" ]; then
		foreground+=("$name")
	elif [ -z "${requested[${group_of[$name]}]:-}" ]; then
		continue
	elif [ -n "${runs_in_background[$name]:-}" ]; then
		background+=("$name")
	else
		foreground+=("$name")
	fi
done

# start_background runs the background sections in a process group of their own, which ends with this script.
start_background() {
	set -m
	(
		renice -n 19 -p "$BASHPID" >/dev/null
		for name in "${background[@]}"; do run_section "$name"; done
	) </dev/null &
	background_job=$!
	set +m
	trap 'kill -- "-$background_job" 2>/dev/null; rm -rf "$RUN"' EXIT
}

for name in "${foreground[@]}"; do
	# The background sections wait for the quick ones, and then reuse what those have compiled.
	if [ "${group_of[$name]}" != quick ] && [ ${#background[@]} -gt 0 ] && [ -z "$background_job" ]; then
		start_background
	fi
	show_progress "$name ..."
	run_section "$name"
	report_section "$name"
done
if [ -n "$background_job" ]; then
	show_progress "${background[*]} ..."
	wait "$background_job"
	show_progress ''
	for name in "${background[@]}"; do report_section "$name"; done
fi

for name in "${failed[@]}"; do
	printf '\n== why %s failed; "./test.sh %s" repeats it with all output\n' "$name" "$name"
	explain "$LOGS/$name"
done
printf '\nsections: %d passed, %d failed, %d skipped\ntime: %d s\n' "$passed" "${#failed[@]}" "$skipped" "$SECONDS"
[ ${#failed[@]} -eq 0 ] && [ "$passed" -gt 0 ]
