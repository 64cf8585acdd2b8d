# shellcheck shell=bash
# The sample of unit tests that CI runs with the race detector, and the measurement of what it reaches.

RACE_SAMPLE=test/race.txt
CONCURRENT_STATEMENT='^[[:space:]]*go [[:alpha:]]|\.Go\(|AfterFunc\(|\.R?Lock\(\)'
REACHED_PERCENT_MIN=80

# race_sample prints the lines "PACKAGE" and "PACKAGE TEST" of the sample.
race_sample() { grep -vE '^(#|$)' $RACE_SAMPLE; }

# check_race_sample is needed because go test accepts a pattern that matches no test.
check_race_sample() {
	local package test status=0
	while read -r package test; do
		grep -qs "^func ${test:-Test.*}(" "$package"/*_test.go && continue
		echo "FAIL: $RACE_SAMPLE lists \"$package $test\", which does not exist; list a test of the same code instead"
		status=1
	done < <(race_sample)
	return $status
}

# test_whole_packages and test_listed_tests pass their half of the sample to a command such as go_test.
test_whole_packages() { "$@" $(race_sample | awk 'NF == 1 { print "./" $1 }'); }

test_listed_tests() {
	local tests
	tests=$(race_sample | awk 'NF == 2 { print $2 }' | paste -sd '|' -)
	"$@" -run "^($tests)\$" $(race_sample | awk 'NF == 2 { print "./" $1 }' | sort -u)
}

# concurrent_statements prints FILE:LINE:TEXT for each statement of the product that starts a goroutine or takes a lock.
concurrent_statements() {
	git grep -nE "$CONCURRENT_STATEMENT" -- '*.go' ':!*_test.go' ':!*test/*' ':!examples' ':!deploy' ':!internal/tidy' ':!internal/simtime'
}

concurrent_packages() { concurrent_statements | sed 's|:.*||; s|/[^/]*$||; s|^|./|' | sort -u; }

# cover_concurrent_packages PROFILE ARGUMENT... avoids go_test, because a repetition must not omit tests from the profile.
cover_concurrent_packages() (
	set -o pipefail
	RAPID_SEED=1 go test -vet=off -short -timeout 15m -coverpkg "$(concurrent_packages | paste -sd , -)" -coverprofile "$@" 2>&1 |
		sed '/^warning: no packages/d; s/coverage: .*//'
)

# report_reach PROFILE... prints the concurrent statements that no coverage profile has, and fails if they are too many.
report_reach() {
	concurrent_statements | awk -F '[:,]' -v minimum=$REACHED_PERCENT_MIN '
		# A profile has the lines warren/FILE:LINE.COLUMN,LINE.COLUMN STATEMENTS COUNT.
		FILENAME != "-" && / 1$/ { for (line = int($2); line <= int($3); line++) covered[$1, line] }
		FILENAME != "-" { next }

		{ total++ }
		("warren/" $1, $2) in covered { reached++; next }
		{ print "missed: " $0 }

		END {
			printf "the sample reaches %d of %d concurrent statements, and must reach %d %%\n", reached, total, minimum
			exit 100 * reached < minimum * total
		}' "$@" -
}
