// Package output writes the standard output of the CLI. Commands write only through a Printer, which enforces
// one rule for all of them: the standard output carries only data if the format is JSON or CSV, if --quiet is
// set, or if the output takes the place of a file.
package output

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"warren/internal/safetext"
	"warren/management/api"
)

// Style holds the general options that affect the output.
type Style struct {
	Formatter string // json, csv or pretty_table; any other is the plain table
	Quiet     bool
	NoHeaders bool
	// File is true if the standard output takes the place of an output file. No option changes the format of
	// such output.
	File bool
}

// Result is the data of a command. Each formatter uses the field that suits it best.
type Result struct {
	Text    string // human-readable, with a final newline; it takes precedence over the table
	JSON    any    // an object; it takes precedence over the table in JSON
	Columns []string
	Rows    []api.Row
}

// Printer is the standard output of one command. Close returns the first error of all methods.
type Printer struct {
	style     Style
	raw       io.Writer
	summaries []string
	hasResult bool
	err       error
}

// New returns a Printer that writes to w.
func New(w io.Writer, s Style) *Printer { return &Printer{style: s, raw: w} }

// isStructured reports whether programs read the output as one document.
func (p *Printer) isStructured() bool {
	return p.style.File || p.style.Formatter == "json" || p.style.Formatter == "csv"
}

// write escapes its text, so that no command can send a user's control characters to a terminal.
func (p *Printer) write(text string) {
	if p.err == nil {
		_, p.err = io.WriteString(safetext.Writer{To: p.raw}, text)
	}
}

// IsQuiet reports whether banners are omitted.
func (p *Printer) IsQuiet() bool { return p.style.Quiet }

// IsForPeople reports whether the output has banners and other lines besides its data.
func (p *Printer) IsForPeople() bool { return !p.style.Quiet && !p.isStructured() }

// Infof prints a human-readable line, such as a banner. In the plain format it goes to the standard output,
// as in rabbitmqctl: scripts that skip it by counting lines would lose a row otherwise.
func (p *Printer) Infof(format string, args ...any) {
	if p.IsForPeople() {
		p.write(fmt.Sprintf(format+"\n", args...))
	}
}

// Summaryf is like Infof, for a line that summarizes the result. In JSON format, the line becomes the
// output's message if the command shows no Result.
func (p *Printer) Summaryf(format string, args ...any) {
	p.summaries = append(p.summaries, fmt.Sprintf(format, args...))
	p.Infof(format, args...)
}

// Message shows a Result that is plain text.
func (p *Printer) Message(text string) { p.Show(Result{Text: text + "\n"}) }

// Show prints the data of a command.
func (p *Printer) Show(result Result) {
	if p.hasResult && p.isStructured() {
		p.recordError(errors.New("the command has several results, which this formatter cannot show: omit --formatter"))
	}
	p.hasResult = true
	switch {
	case p.style.File:
		p.write(result.Text)
	case p.style.Formatter == "json":
		p.showJSON(result)
	case p.style.Formatter == "csv":
		p.showCSV(result)
	case result.Text != "":
		p.write(result.Text)
	default:
		p.showTable(result.Columns, result.Rows)
	}
}

// Stream prints complete lines of an unbounded result. It returns the first error of the output.
func (p *Printer) Stream(lines string) error {
	if p.hasResult = true; lines != "" {
		p.write(lines)
	}
	return p.err
}

// Binary returns the raw output, for bytes that must not be escaped. The Printer treats these bytes as the
// command's result.
func (p *Printer) Binary() io.Writer {
	p.hasResult = true
	return p.raw
}

// Close completes the output of a command that has succeeded.
func (p *Printer) Close() error {
	if !p.hasResult && !p.style.File && p.style.Formatter == "json" {
		p.Message(strings.Join(p.summaries, "\n"))
	}
	return p.err
}

func (p *Printer) recordError(err error) {
	if p.err == nil {
		p.err = err
	}
}

func (p *Printer) showJSON(result Result) {
	if result.JSON == nil && result.Columns != nil {
		p.showJSONRows(result.Columns, result.Rows)
		return
	}
	if result.JSON == nil {
		result.JSON = map[string]string{"result": "ok", "message": strings.TrimSuffix(result.Text, "\n")}
	}
	b, err := json.Marshal(result.JSON)
	p.recordError(err)
	p.write(string(b) + "\n")
}

// showCSV prints a table unchanged, an object as a table of one row, and a text as one cell per line.
func (p *Printer) showCSV(result Result) {
	switch {
	case result.Columns != nil:
		p.showTable(result.Columns, result.Rows)
	case result.JSON != nil:
		b, err := json.Marshal(result.JSON)
		p.recordError(err)
		var row api.Row
		d := json.NewDecoder(bytes.NewReader(b))
		d.UseNumber()
		p.recordError(d.Decode(&row))
		p.showTable(slices.Sorted(maps.Keys(row)), []api.Row{row})
	default:
		var lines [][]string
		for line := range strings.Lines(result.Text) {
			lines = append(lines, []string{strings.TrimSuffix(line, "\n")})
		}
		p.writeCSV(lines)
	}
}
