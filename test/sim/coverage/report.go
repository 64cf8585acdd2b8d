package main

import (
	"fmt"
	"io"
	"maps"
	"path"
	"slices"
	"strings"
)

// rareBelow is the number of schedules below which the next change of a generator may lose an operation.
const rareBelow = 3

// report prints what the schedules have missed. It returns an error if an operation or a limit among that has no reason.
func report(w io.Writer, src *source, p profile, exempt map[string][]string) error {
	runs, err := src.countSubjects(p)
	if err != nil {
		return err
	}

	reportFunctions(w, src, p)
	reportStatements(w, p)
	return reportSubjects(w, runs, exempt)
}

func reportFunctions(w io.Writer, src *source, p profile) {
	byFile := map[string][]string{}
	for name, body := range src.functions {
		if p.runs(body) == 0 {
			_, inPackage, _ := strings.Cut(name, ".")
			byFile[body.file] = append(byFile[body.file], inPackage)
		}
	}

	fmt.Fprintln(w, "\nFunctions that never ran:")
	for _, file := range slices.Sorted(maps.Keys(byFile)) {
		slices.Sort(byFile[file])
		fmt.Fprintf(w, "    %s: %s\n", file, strings.Join(byFile[file], ", "))
	}
}

func reportStatements(w io.Writer, p profile) {
	all, reached := map[string]int{}, map[string]int{}
	for file, blocks := range p {
		if isLegacy(file) {
			continue
		}

		for _, b := range blocks {
			for _, dir := range []string{path.Dir(file), measuredDir} {
				all[dir] += b.statements
				reached[dir] += b.statements * min(b.runs, 1)
			}
		}
	}

	fmt.Fprintln(w, "\nStatements that ran:")
	for _, dir := range slices.Sorted(maps.Keys(all)) {
		fmt.Fprintf(w, "    %-15s %5.1f %% of %d\n", dir, 100*float64(reached[dir])/float64(max(all[dir], 1)), all[dir])
	}
}

func reportSubjects(w io.Writer, runs map[string]int, exempt map[string][]string) error {
	fmt.Fprintln(w, "\nOperations and limits that no schedule has reached:")
	unlisted := maps.Clone(runs)
	for _, reason := range slices.Sorted(maps.Keys(exempt)) {
		var missed []string
		for _, name := range exempt[reason] {
			delete(unlisted, name)
			if runs[name] == 0 {
				missed = append(missed, name)
			} else {
				fmt.Fprintf(w, "    %s is exempt, but %d schedules have reached it\n", name, runs[name])
			}
		}

		if len(missed) > 0 {
			fmt.Fprintf(w, "    %s: %s\n", strings.Join(missed, ", "), reason)
		}
	}

	var missed, rare []string
	for _, name := range slices.Sorted(maps.Keys(unlisted)) {
		if runs[name] == 0 {
			missed = append(missed, name)
		} else if runs[name] < rareBelow {
			rare = append(rare, name)
		}
	}

	if len(rare) > 0 {
		fmt.Fprintf(w, "\nFewer than %d schedules have reached %s\n", rareBelow, strings.Join(rare, ", "))
	}
	if len(missed) > 0 {
		return fmt.Errorf("no schedule has reached %s: generate each, or list it with its reason in test/sim/coverage/exemptions.go", strings.Join(missed, ", "))
	}
	return nil
}
