package main

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
)

const modulePrefix = "warren/"

// profile has the blocks of each file, sorted by position. Paths are from the root of the module.
type profile map[string][]block

// position is a place in a file.
type position struct{ line, column int }

func (p position) compare(other position) int {
	return cmp.Or(cmp.Compare(p.line, other.line), cmp.Compare(p.column, other.column))
}

// block is a sequence of statements that run together.
type block struct {
	start, end position
	statements int
	runs       int // the schedules that have reached it
}

// add adds a profile in the format of go test -coverprofile.
func (p profile) add(text string) error {
	for line := range strings.Lines(text) {
		if strings.HasPrefix(line, "mode: ") {
			continue
		}

		file, b, err := parseBlock(line)
		if err != nil {
			return err
		}

		i, found := p.search(file, b.start)
		if found {
			p[file][i].runs += b.runs
		} else {
			p[file] = slices.Insert(p[file], i, b)
		}
	}
	return nil
}

// parseBlock parses a line such as "warren/fsm/a.go:3.10,5.2 1 0".
func parseBlock(line string) (file string, b block, err error) {
	file, rest, _ := strings.Cut(strings.TrimPrefix(line, modulePrefix), ":")
	texts := strings.FieldsFunc(rest, func(r rune) bool { return strings.ContainsRune("., \n", r) })
	numbers := []*int{&b.start.line, &b.start.column, &b.end.line, &b.end.column, &b.statements, &b.runs}
	if len(texts) != len(numbers) {
		return "", b, fmt.Errorf("the profile has the line %q", line)
	}

	for i := 0; i < len(texts) && err == nil; i++ {
		*numbers[i], err = strconv.Atoi(texts[i])
	}
	return file, b, err
}

func (p profile) marshal() []byte {
	text := []byte("mode: count\n")
	for _, file := range slices.Sorted(maps.Keys(p)) {
		for _, b := range p[file] {
			text = fmt.Appendf(text, "%s%s:%d.%d,%d.%d %d %d\n", modulePrefix, file, b.start.line, b.start.column, b.end.line, b.end.column, b.statements, b.runs)
		}
	}
	return text
}

// search returns the index of the first block that does not start before a position.
func (p profile) search(file string, at position) (i int, startsThere bool) {
	return slices.BinarySearchFunc(p[file], at, func(b block, at position) int { return b.start.compare(at) })
}

// runs returns how many schedules have reached a site.
func (p profile) runs(s site) int {
	i, startsThere := p.search(s.file, s.position)
	if !s.opensBody && !startsThere {
		i--
	}

	if i < 0 || i >= len(p[s.file]) {
		return 0
	}
	return p[s.file][i].runs
}

// mostRuns returns the runs of the site that most schedules have reached.
func (p profile) mostRuns(sites []site) (most int) {
	for _, s := range sites {
		most = max(most, p.runs(s))
	}
	return most
}
