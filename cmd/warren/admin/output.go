package admin

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"unicode/utf8"

	"warren/internal/safetext"
)

const formats = "table tsv bash raw_json pretty_json"

// decodeJSON reads JSON and keeps the text of its numbers.
func decodeJSON(text []byte, into any) error {
	if !json.Valid(text) {
		return errors.New("invalid JSON")
	}
	d := json.NewDecoder(bytes.NewReader(text))
	d.UseNumber()
	return d.Decode(into)
}

func (l *commandLine) printResult(out io.Writer, response []byte) error {
	text := l.command.output
	switch {
	case l.command.fields == "" || l.command.hasName("get"):
		return l.printRows(out, response)
	case l.command.hasName("export") && l.fields["file"] == "-":
		_, err := out.Write(response)
		return err
	case l.command.hasName("export"):
		if err := os.WriteFile(l.fields["file"], response, 0o600); err != nil { // private, because the export contains password hashes
			return err
		}
	case l.command.hasName("publish"):
		var result struct{ Routed bool }
		if err := decodeJSON(response, &result); err != nil {
			return err
		}
		if !result.Routed {
			text += " but NOT routed"
		}
	}
	if l.options["quiet"] != "" {
		return nil
	}
	_, err := fmt.Fprintln(out, text)
	return err
}

func (l *commandLine) printRows(out io.Writer, response []byte) error {
	var value any
	if err := decodeJSON(response, &value); err != nil {
		return fmt.Errorf("read the response: %w", err)
	}
	items, isList := value.([]any)
	if !isList {
		items = []any{value}
	}
	format, quiet, columns := l.options["format"], l.options["quiet"] != "", l.columns
	if format == "bash" {
		columns = []string{"name"}
	} else if columns == nil {
		columns = strings.Fields(l.command.output)
	}
	var lines []string
	rows := [][]string{columns}
	for _, item := range items {
		var row []string
		for _, column := range columns {
			row = append(row, cellText(item, column))
		}
		rows, lines = append(rows, row), append(lines, strings.Join(row, "\t"))
	}
	switch {
	case strings.HasSuffix(format, "_json"):
		e := json.NewEncoder(out)
		e.SetEscapeHTML(false)
		if format == "pretty_json" {
			e.SetIndent("", "  ")
		}
		return e.Encode(value)
	case format == "bash":
		lines = []string{strings.Join(lines, " ")}
	case len(items) == 0 && quiet:
		return nil
	case len(items) == 0:
		lines = []string{"No items"}
	case format == "tsv" && !quiet:
		lines = append([]string{strings.Join(columns, "\t")}, lines...)
	case format != "tsv" && l.options["non-interactive"] == "":
		lines = formatTable(rows)
	}
	_, err := fmt.Fprintln(out, safetext.Message(strings.Join(lines, "\n")))
	return err
}

// cellText returns the text of a column such as name or queue_totals.messages.
func cellText(value any, column string) string {
	for name := range strings.SplitSeq(column, ".") {
		object, _ := value.(map[string]any)
		value = object[name]
	}
	switch v := value.(type) {
	case nil:
		return ""
	case string:
		return v
	case bool:
		return map[bool]string{true: "True", false: "False"}[v]
	case []any:
		var parts []string
		for _, part := range v {
			parts = append(parts, fmt.Sprint(part))
		}
		return strings.Join(parts, ",")
	}
	text, _ := json.Marshal(value) // cannot fail: value was decoded from JSON
	return strings.TrimPrefix(string(text), "{}")
}

// formatTable draws rows in a frame. The first row is the heading.
func formatTable(rows [][]string) []string {
	border, lines := "+", make([]string, len(rows))
	for column := range rows[0] {
		width := 0
		for _, row := range rows {
			width = max(width, utf8.RuneCountInString(row[column]))
		}
		border += strings.Repeat("-", width+2) + "+"
		for i, row := range rows {
			lines[i] += fmt.Sprintf("| %-*s ", width, row[column])
		}
	}
	framed := []string{border, lines[0] + "|", border}
	for _, line := range lines[1:] {
		framed = append(framed, line+"|")
	}
	return append(framed, border)
}
