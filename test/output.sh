# shellcheck shell=bash
# The functions with which test.sh prints the progress and the results of sections, from their logs in LOGS.

FAILURE='^ *--- FAIL|^FAIL\b|^panic:|WARNING: DATA RACE|^(FAILED|ERROR) '
ROUTINE=' level=(DEBUG|INFO|WARN) |^=== |^ *--- PASS|^ok  '
TOTALS='^(=+ )?[0-9]+ (passed|failed|skipped)' # the last line of pytest and of test/harness/report
PROGRESS_SECONDS=15 # between two lines of progress, if the output is no terminal
SKIPS_SHOWN=5 # per section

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

# show_result NAME RESULT prints the line of a section that has ended.
show_result() {
	local log=$LOGS/$1 elapsed user system tests
	read -r elapsed user system < <(tail -n 1 "$log.times")
	tests="$(count_tests '(passed|failed)' "$log") tests"
	printf '%s%-15s %-7s %10s %4d s %5d s of CPU   %s\n' "$ERASE" "$1" "$2" "${tests#0 tests}" "$elapsed" "$((user + system))" "${title_of[$1]}"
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

# summarize NAME... explains the failures and prints the totals. It succeeds if a section passed, and none failed.
summarize() {
	local name passed=0 skipped=0 failed=0 logs=("${@/#/$LOGS/}")
	for name in "$@"; do
		case $(cat "$LOGS/$name.result") in
		ok*) passed=$((passed + 1)) ;;
		skipped) skipped=$((skipped + 1)) ;;
		*)
			failed=$((failed + 1))
			printf '\n== why %s failed; its whole log is %s\n' "$name" "$FAILURES_DIR/$name.log"
			explain "$LOGS/$name"
			;;
		esac
	done

	printf '\nsections: %d passed, %d failed, %d skipped\n' "$passed" "$failed" "$skipped"
	printf 'tests: %d passed, %d failed, %d skipped\n' \
		"$(count_tests passed "${logs[@]}")" "$(count_tests failed "${logs[@]}")" "$(count_tests skipped "${logs[@]}")"
	echo "time: $SECONDS s"

	if [ "$failed" -gt 0 ]; then
		echo "The logs are in $FAILURES_DIR. To repeat only what failed: ./test.sh failed"
		return 1
	fi
	if is_named quick && ! is_selected unit; then echo 'To run the other unit tests too: ./test.sh unit'; fi
	[ "$passed" -gt 0 ]
}
