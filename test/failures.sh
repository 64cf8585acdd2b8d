# shellcheck shell=bash
# Keeps the logs of failed sections, and lets "./test.sh failed" repeat only what failed.
#
# A step is one run of go test or pytest in a section. A failed section keeps a record of what has passed in each of
# its steps. To repeat it, its function runs again and omits that. Whatever the record does not name therefore runs,
# such as a renamed test, or a step that the failure kept from starting.

# NAME.log is the log of a section's last failure. NAME.steps is its record, which exists until the section passes.
FAILURES_DIR=$PWD/bin/failures

# select_failures selects the sections that failed when they last ran.
select_failures() {
	local name
	for name in "${names[@]}"; do
		[ -d "$FAILURES_DIR/$name.steps" ] || continue
		repeated[$name]=yes
		if [ -e "$FAILURES_DIR/$name.steps/release" ]; then RELEASE=1; fi
	done
}

# begin_steps NAME sets STEPS to the record of a section that is about to run.
begin_steps() {
	STEPS=$SCRATCH/$1.steps
	if is_repeated "$1"; then
		cp -R "$FAILURES_DIR/$1.steps" "$STEPS"
	else
		mkdir "$STEPS"
	fi
	if [ "${RELEASE:-}" = 1 ]; then touch "$STEPS/release"; fi
}

# keep_failure NAME LOG keeps the log and the record of a failed section.
keep_failure() {
	forget_failure "$1"
	mkdir -p "$FAILURES_DIR"
	cp "$2" "$FAILURES_DIR/$1.log"
	cp -R "$STEPS" "$FAILURES_DIR/$1.steps"
}

# forget_failure NAME leaves the log, which may be the only evidence of a rare failure.
forget_failure() { rm -rf "$FAILURES_DIR/$1.steps"; }

# step COMMAND... runs a command unless it has already passed. The command records its own tests in the directory STEP.
step() {
	local STEP
	STEP=$STEPS/$(echo "$PWD $*" | cksum | tr ' ' -)

	# A section may run the same command several times, with different variables.
	while [ -e "$STEPS.${STEP##*/}.begun" ]; do STEP+=+; done
	touch "$STEPS.${STEP##*/}.begun"

	if [ -e "$STEP/complete" ]; then return; fi
	mkdir -p "$STEP" && "$@" && touch "$STEP/complete"
}

# unpassed_tests RUNNER ARGUMENT... calls RUNNER with the arguments of go test, but without the packages and tests
# that test/harness/report has listed in STEP/passed.
unpassed_tests() {
	local runner=$1 flags=() patterns=() skipped='' packages package passed status=0
	shift
	if [ ! -s "$STEP/passed" ]; then
		"$runner" "$@"
		return
	fi

	while [ $# -gt 0 ]; do
		case $1 in
		-skip) skipped="$2|" && shift ;;
		. | ./* | warren/*) patterns+=("$1") ;;
		*) flags+=("$1") ;;
		esac
		shift
	done
	packages=$(go list -e "${patterns[@]}") || return

	# Each package runs alone, because another one may have a test of the same name.
	for package in $(grep -vxFf "$STEP/passed" <<<"$packages"); do
		passed=$(awk -v package="$package" '$1 == package { print $2 }' "$STEP/passed" | paste -sd '|' -)
		"$runner" "${flags[@]}" -skip "$skipped^($passed)\$" "$package" || status=1
	done
	return $status
}
