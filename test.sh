#!/usr/bin/env bash
# Runs Warren's tests. The sections are defined in test/sections.sh.
set -u
cd "$(dirname "$0")" || exit 1

usage() {
	cat <<'END'
Usage: ./test.sh [NAME...]

  ./test.sh            run the quick sections
  ./test.sh long       run the long sections
  ./test.sh all        run the quick and the long sections, as CI does
  ./test.sh nightly    run the sections that are too slow for CI
  ./test.sh vet unit   run only the named sections
  ./test.sh --list     list all sections

The quick sections need Go and Python 3, and network access on the first run.
Set RACE=1 to run the unit section with the race detector.
END
}

SKIP=77 # the exit status of a section that cannot run on this machine
FAILURE='^ *--- FAIL|^FAIL\b|^panic:|WARNING: DATA RACE|^(FAILED|ERROR) '
ROUTINE=' level=(DEBUG|INFO|WARN) |^=== |^ *--- PASS'
SKIPS_SHOWN=5 # per section, in the summary

names=() groups=() titles=()

# section GROUP NAME TITLE registers the function section_NAME. Sections run in this order.
section() { groups+=("$1") names+=("$2") titles+=("$3"); }

# shellcheck source=test/sections.sh
. test/sections.sh

list() {
	local i group=''
	for i in "${!names[@]}"; do
		[ "${groups[i]}" = "$group" ] || printf '%s:\n' "${groups[i]}"
		group=${groups[i]}
		printf '  %-16s %s\n' "${names[i]}" "${titles[i]}"
	done
}

# The arguments are checked before any section runs.
requested=' '
for argument in "${@:-quick}"; do
	case $argument in
	-h | --help) usage && exit ;;
	--list) list && exit ;;
	all) requested+='quick long ' RACE=1 ;;
	*)
		if ! printf '%s\n' "${names[@]}" "${groups[@]}" | grep -Fx -e "$argument" >/dev/null; then
			echo "test.sh: unknown section '$argument'; run ./test.sh --list to see the names" >&2
			exit 2
		fi
		requested+="$argument "
		;;
	esac
done

# selected NAME reports whether the arguments name the section or its group.
selected() {
	local i
	[[ $requested == *" $1 "* ]] && return 0
	[ "$1" = race ] && [ "${RACE:-}" = 1 ] && return 1 # the unit section runs the same tests
	for i in "${!names[@]}"; do
		[ "${names[i]}" = "$1" ] && [[ $requested == *" ${groups[i]} "* ]] && return 0
	done
	return 1
}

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
# LOGS has one file for each section, and only this script writes there. Sections install programs
# in TOOLS, and keep other files in SCRATCH.
LOGS=$RUN/logs TOOLS=$RUN/tools SCRATCH=$RUN/scratch
mkdir "$LOGS" "$TOOLS" "$SCRATCH" || exit 1

bold='' plain=''
if [ -t 1 ]; then bold=$'\e[1m' plain=$'\e[0m'; fi

heading() { printf '\n%s== %s%s\n' "$bold" "$1" "$plain"; }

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

# explain LOG repeats the failures of a section, which later output has pushed off the screen.
# It omits the nodes' routine log lines, which would separate a failure from its message.
explain() {
	if grep -aqE "$FAILURE" "$1"; then
		grep -avE "$ROUTINE" "$1" | grep -aE -B 40 -A 25 "$FAILURE" | tail -n 200
	else
		tail -n 60 "$1"
	fi
}

# show_skips LOG prints the first skipped tests of a section, with their reasons.
show_skips() {
	grep -a '^SKIPPED ' "$1" | awk -v shown=$SKIPS_SHOWN '
		NR <= shown { sub(/^SKIPPED /, "    "); print }
		END { if (NR > shown) printf "    and %d more, listed in the output of the section\n", NR - shown }'
}

ran=() outcomes=() times=()
for i in "${!names[@]}"; do
	name=${names[i]}
	selected "$name" || continue
	heading "$name: ${titles[i]}"
	begin=$SECONDS
	before_section "$name"
	"section_$name" 2>&1 | tee "$LOGS/$name"
	result=$(outcome "${PIPESTATUS[0]}" "$LOGS/$name")
	ran+=("$name") outcomes+=("$result") times+=("$((SECONDS - begin))")
	printf '== %s: %s after %d s\n' "$name" "$result" "$((SECONDS - begin))"
done

passed=0 failed=0 skipped=0
for i in "${!ran[@]}"; do
	case ${outcomes[i]} in
	ok*) passed=$((passed + 1)) ;;
	skipped) skipped=$((skipped + 1)) ;;
	*)
		failed=$((failed + 1))
		heading "why ${ran[i]} failed"
		explain "$LOGS/${ran[i]}"
		;;
	esac
done
heading summary
for i in "${!ran[@]}"; do
	printf '%-15s %-15s %4d s\n' "${ran[i]}" "${outcomes[i]}" "${times[i]}"
	show_skips "$LOGS/${ran[i]}"
done
printf '\nsections: %d passed, %d failed, %d skipped, in %d s\n' "$passed" "$failed" "$skipped" "$SECONDS"
[ "$failed" -eq 0 ] && [ "$passed" -gt 0 ]
