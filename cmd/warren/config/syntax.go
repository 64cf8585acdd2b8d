package config

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// nestingMax limits the depth of include directives and of $(NAME) references.
const nestingMax = 8

// parseDottedFile reads the dotted `key = value` form of RabbitMQ's configuration files.
// docs/operate/configuration.md describes the syntax.
func (r *configReader) parseDottedFile(path, text string) ([]entry, error) {
	lines, err := r.splitSettings(path, text, nestingMax)
	if err != nil {
		return nil, err
	}
	for _, l := range lines {
		r.rawValues[l.key] = l.value
	}
	var all []entry
	for _, l := range lines {
		if !l.literal {
			if l.value, err = r.expandReferences(l.key, l.value, nestingMax); err != nil {
				return nil, fmt.Errorf("%s: %w", l.origin, err)
			}
		}
		all = append(all, l.entry)
	}
	return all, nil
}

// line is an entry whose value is not yet expanded.
type line struct {
	entry
	literal bool // the value was read from a file, and is not expanded
	hasHash bool // the value contains a #, which RabbitMQ would treat as the start of a comment
}

var (
	includePattern   = regexp.MustCompile(`^\s*include\s+([^=#\s][^=#]*?)\s*(#.*)?$`)
	fileValuePattern = regexp.MustCompile(`^\$\(<\s*(.+?)\s*\)$`)
	referencePattern = regexp.MustCompile(`\$\( *[A-Za-z_][\w.]* *\)`)
)

// splitSettings returns the settings of a file and of the files that it includes.
func (r *configReader) splitSettings(path, text string, depth int) (all []line, err error) {
	lines := strings.Split(text, "\n")
	for i := 0; i < len(lines); i++ {
		origin := fmt.Sprintf("%s:%d", path, i+1)
		if match := includePattern.FindStringSubmatch(lines[i]); match != nil {
			included, err := r.readIncludes(resolvePath(path, match[1]), depth)
			if err != nil {
				return nil, fmt.Errorf("%s: %w", origin, err)
			}
			all = append(all, included...)
			continue
		}
		l, extraLines, err := parseLines(lines[i:])
		i += extraLines
		if match := fileValuePattern.FindStringSubmatch(l.value); match != nil {
			l.value, err = readValue(resolvePath(path, match[1]))
			l.literal = true
		}
		if err != nil {
			return nil, fmt.Errorf("%s: %w", origin, err)
		}
		if l.hasHash {
			r.cfg.Advice = append(r.cfg.Advice, fmt.Sprintf("%s: the value of %s includes a #, which RabbitMQ would read as the start of a comment: "+
				"put the value in single quotes, or add a space before the comment", origin, l.key))
		}
		if l.origin = origin; l.key != "" {
			all = append(all, l)
		}
	}
	return all, nil
}

// readValue returns the value that a file holds. An empty file is an error, like an empty variable, because
// an accidentally empty secret would disable the protection that it provides.
func readValue(path string) (string, error) {
	text, err := readFile(path)
	if text = strings.TrimSuffix(text, "\n"); err == nil && text == "" {
		err = fmt.Errorf("%s is empty", path)
	}
	return text, err
}

// resolvePath resolves path relative to the directory of file.
func resolvePath(file, path string) string {
	if filepath.IsAbs(path) {
		return path
	}
	return filepath.Join(filepath.Dir(file), path)
}

// readIncludes reads the files that match a pattern. A name without a wildcard must exist: the file may
// hold a restriction.
func (r *configReader) readIncludes(pattern string, depth int) (all []line, err error) {
	if depth == 0 {
		return nil, errors.New("the include directives form a cycle or are nested too deeply")
	}
	paths := []string{pattern}
	if dir := filepath.Dir(pattern); strings.ContainsAny(filepath.Base(pattern), "*?[") {
		if !exists(dir) {
			r.cfg.Advice = append(r.cfg.Advice, "no files are included from "+dir+": the directory does not exist")
			return nil, nil
		}
		if paths, err = matchFiles(pattern); err != nil {
			return nil, err
		}
	}
	for _, path := range paths {
		text, err := readFile(path)
		if err != nil {
			return nil, err
		}
		lines, err := r.splitSettings(path, text, depth-1)
		if err != nil {
			return nil, err
		}
		all = append(all, lines...)
	}
	return all, nil
}

// expandReferences replaces each $(NAME) in a key's value by another key's value or an environment variable.
func (r *configReader) expandReferences(key, value string, depth int) (out string, err error) {
	if depth == 0 {
		return "", errors.New("the $(NAME) references form a cycle or are nested too deeply")
	}
	out = referencePattern.ReplaceAllStringFunc(value, func(match string) string {
		name := strings.Trim(match, "$( )")
		if other, ok := r.rawValues[name]; ok && name != key && err == nil {
			other, err = r.expandReferences(name, other, depth-1)
			return other
		}
		r.usedVariables[name] = true
		v := r.getenv(name)
		if v == "" {
			err = cmp.Or(err, fmt.Errorf("the environment variable %s is not set", name))
		}
		return v
	})
	return out, err
}

// parseLines parses the first line, and the following lines if the value is multi-line. It also returns the
// number of extra lines consumed.
func parseLines(lines []string) (l line, extraLines int, err error) {
	const quotes = "'''"
	key, valueStart, _ := strings.Cut(lines[0], "=")
	l.key = strings.TrimSpace(key)
	valueStart, ok := strings.CutPrefix(strings.TrimSpace(valueStart), quotes)
	if !ok || strings.HasPrefix(l.key, "#") {
		l, err = parseLine(lines[0])
		return l, 0, err
	}
	value, _, ended := strings.Cut(valueStart, quotes)
	for !ended {
		if extraLines++; extraLines == len(lines) {
			return line{}, 0, fmt.Errorf("the value of %s has no closing %s", l.key, quotes)
		}
		var next string
		next, _, ended = strings.Cut(lines[extraLines], quotes)
		value += "\n" + next
	}
	l.value = strings.TrimSpace(value)
	return l, extraLines, nil
}

var (
	commentPattern = regexp.MustCompile(`(^|\s)#.*`)
	// nonTextValuePattern matches a number, an address or a keyword before a #.
	nonTextValuePattern = regexp.MustCompile(`^([0-9:][0-9.:]*[A-Za-z]{0,3}|true|false|none|infinity|debug|info|warning|error|verify_peer|verify_none)#`)
	// textKeyPattern matches the keys whose values are free text even if they match nonTextValuePattern.
	textKeyPattern = regexp.MustCompile(`(pass|password|secret|user|vhost|name|pattern|regexp|configure|write|read|_id)$`)
)

// parseLine parses one line. The key is empty for a blank line or a comment. RabbitMQ ends every unquoted
// value at a #. Text values are not cut here, because that would silently shorten a password or widen a
// pattern.
func parseLine(text string) (l line, err error) {
	text = strings.TrimSpace(text)
	if text == "" || text[0] == '#' {
		return l, nil
	}
	key, value, ok := strings.Cut(text, "=")
	if l.key = strings.TrimSpace(key); !ok || l.key == "" {
		return line{}, fmt.Errorf("%q is not of the form key = value", text)
	}
	value = strings.TrimSpace(value)
	if rest, quoted := strings.CutPrefix(value, "'"); quoted {
		l.value, rest, ok = strings.Cut(rest, "'")
		if rest = strings.TrimSpace(rest); !ok || (rest != "" && rest[0] != '#') {
			return line{}, fmt.Errorf("the value of %s has no closing quote, or has text after it", l.key)
		}
		return l, nil
	}
	if match := nonTextValuePattern.FindStringSubmatch(value); match != nil && !textKeyPattern.MatchString(l.key) {
		value = match[1]
	}
	l.value = strings.TrimSpace(commentPattern.ReplaceAllString(value, ""))
	l.hasHash = strings.Contains(l.value, "#")
	return l, nil
}

// matchFiles lists the files whose names match the last part of a pattern. Unlike filepath.Glob, it
// fails if their directory cannot be read.
func matchFiles(pattern string) ([]string, error) {
	if _, err := os.ReadDir(filepath.Dir(pattern)); err != nil {
		return nil, err
	}
	found, err := filepath.Glob(pattern)
	return slices.DeleteFunc(found, isDir), err
}
