package main

import (
	"errors"
	"fmt"
	"io/fs"
	"path"
	"regexp"
	"slices"
	"strings"
)

const preamble = `Third-party notices

Warren contains the software that is listed here, unmodified. Each licence applies to the
component under which it appears. The source code of a component is available through the
address below its name, and that of a module also with "go mod download MODULE@VERSION".
`

// A component must have a licence file. Notice files accompany it.
var (
	licenceName = regexp.MustCompile(`(?i)^((un)?licen[cs]e|copying)([-._].*)?$`)
	noticeName  = regexp.MustCompile(`(?i)^(notice|copyright|patents)([-._].*)?$`)
)

// component is a module, or Go's standard library.
type component struct {
	name, source string
	files        fs.FS
	unlinked     []string // directories whose code is in no binary
}

func formatNotices(components []component) (string, error) {
	var b strings.Builder
	b.WriteString(preamble)
	for _, c := range components {
		fmt.Fprintf(&b, "\n%s\n%s\nSource: %s\n", strings.Repeat("=", 80), c.name, c.source)
		if err := c.writeTexts(&b); err != nil {
			return "", fmt.Errorf("%s: %w", c.name, err)
		}
	}
	return b.String(), nil
}

// writeTexts writes each distinct licence and notice of the component.
func (c component) writeTexts(b *strings.Builder) error {
	files, err := c.findTexts()
	if err != nil {
		return err
	}
	if !slices.ContainsFunc(files, func(file string) bool { return licenceName.MatchString(path.Base(file)) }) {
		return errors.New("there is no licence file, so it cannot be released: remove the dependency")
	}
	written := map[string]bool{}
	for _, file := range files {
		text, err := fs.ReadFile(c.files, file)
		if err != nil {
			return err
		}
		if !written[string(text)] {
			fmt.Fprintf(b, "\n--- %s ---\n\n%s\n", file, text)
		}
		written[string(text)] = true
	}
	return nil
}

// findTexts searches subdirectories too, because code that a component has copied keeps its own licence.
func (c component) findTexts() (files []string, err error) {
	err = fs.WalkDir(c.files, ".", func(file string, entry fs.DirEntry, err error) error {
		switch name := path.Base(file); {
		case err != nil:
			return err
		case entry.IsDir() && (name == "testdata" || slices.Contains(c.unlinked, file)):
			return fs.SkipDir
		case entry.IsDir(), path.Ext(name) == ".go":
		case licenceName.MatchString(name), noticeName.MatchString(name):
			files = append(files, file)
		}
		return nil
	})
	return files, err
}
