package output

import (
	"encoding/csv"
	"encoding/json"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"warren/management/api"
)

// showTable prints a list as a table or as CSV. Like rabbitmqctl's, a table without rows has no header.
func (p *Printer) showTable(columns []string, rows []api.Row) {
	if len(rows) == 0 {
		return
	}
	lines := make([][]string, 0, len(rows)+1)
	if !p.style.NoHeaders || p.style.Formatter == "pretty_table" {
		lines = append(lines, columns)
	}
	for _, r := range rows {
		line := make([]string, len(columns))
		for i, column := range columns {
			line[i] = Cell(r[column])
		}
		lines = append(lines, line)
	}
	switch p.style.Formatter {
	case "csv":
		p.writeCSV(lines)
	case "pretty_table":
		p.write(drawBoxTable(lines))
	default:
		for _, line := range lines {
			p.write(strings.Join(line, "\t") + "\n")
		}
	}
}

// formulaPattern matches where a spreadsheet would begin a formula: at the start of a cell, or after a
// semicolon, which separates cells in many locales.
var formulaPattern = regexp.MustCompile(`(^|;)([\s"]*[-=+@－＝＋＠])`)

// negativeNumberPattern matches a cell that a spreadsheet reads as a negative number.
var negativeNumberPattern = regexp.MustCompile(`^-[0-9]+(\.[0-9]+)?$`)

// writeCSV puts an apostrophe before formulas, which makes them text for a spreadsheet.
func (p *Printer) writeCSV(lines [][]string) {
	var b strings.Builder // a single write cannot split a character
	w := csv.NewWriter(&b)
	for _, line := range lines {
		cells := slices.Clone(line)
		for i, s := range cells {
			if !negativeNumberPattern.MatchString(s) {
				cells[i] = formulaPattern.ReplaceAllString(s, "$1'$2")
			}
		}
		p.recordError(w.Write(cells))
	}
	w.Flush()
	p.write(b.String())
}

// showJSONRows prints one object per line, with the columns in order.
func (p *Printer) showJSONRows(columns []string, rows []api.Row) {
	var b strings.Builder
	b.WriteString("[\n")
	for i, r := range rows {
		if i > 0 {
			b.WriteByte(',')
		}
		b.WriteByte('{')
		for j, column := range columns {
			if j > 0 {
				b.WriteByte(',')
			}
			value, err := json.Marshal(r[column])
			p.recordError(err)
			fmt.Fprintf(&b, "%q:%s", column, value)
		}
		b.WriteString("}\n")
	}
	b.WriteString("]\n")
	p.write(b.String())
}

// Printable quotes a name that contains unprintable characters, which could control a terminal.
func Printable(name string) string {
	if strings.ContainsFunc(name, func(r rune) bool { return !strconv.IsPrint(r) }) {
		return strconv.Quote(name)
	}
	return name
}

// Cell formats a value for a table. A queue's arguments are triples of key, type and value.
func Cell(v any) string {
	switch v := v.(type) {
	case nil:
		return ""
	case string:
		return Printable(v)
	case json.Number:
		return v.String()
	case []any:
		parts := make([]string, len(v))
		for i, x := range v {
			if t, ok := x.([]any); ok && len(t) == 3 {
				parts[i] = fmt.Sprintf("{%q,%s}", t[0], formatNested(t[2]))
			} else {
				parts[i] = Cell(x)
			}
		}
		if len(v) > 0 && strings.HasPrefix(parts[0], "{") {
			return "[" + strings.Join(parts, ",") + "]"
		}
		return "[" + strings.Join(parts, ", ") + "]"
	case map[string]any:
		return formatObject(v)
	}
	return fmt.Sprint(v)
}

// formatObject formats an object as rabbitmqctl formats client properties.
func formatObject(object map[string]any) string {
	parts := make([]string, 0, len(object))
	for _, key := range slices.Sorted(maps.Keys(object)) {
		text := formatNested(object[key])
		if t, ok := object[key].(map[string]any); ok {
			text = formatObject(t)
		}
		parts = append(parts, fmt.Sprintf("{%q,%s}", key, text))
	}
	return "[" + strings.Join(parts, ",") + "]"
}

// formatNested formats a value inside a list or an object.
func formatNested(v any) string {
	b, err := json.Marshal(v)
	if err != nil {
		return fmt.Sprint(v)
	}
	return string(b)
}

// drawBoxTable draws a table; the first line is its header.
func drawBoxTable(lines [][]string) string {
	widths := make([]int, len(lines[0]))
	for _, line := range lines {
		for i, s := range line {
			widths[i] = max(widths[i], utf8.RuneCountInString(s))
		}
	}
	var b strings.Builder
	drawRule := func(left, middle, right string) {
		for i, w := range widths {
			if i == 0 {
				b.WriteString(left)
			} else {
				b.WriteString(middle)
			}
			b.WriteString(strings.Repeat("─", w+2))
		}
		b.WriteString(right + "\n")
	}
	drawRule("┌", "┬", "┐")
	for row, line := range lines {
		if row > 0 {
			drawRule("├", "┼", "┤")
		}
		for i, s := range line {
			fmt.Fprintf(&b, "│ %s%s ", s, strings.Repeat(" ", widths[i]-utf8.RuneCountInString(s)))
		}
		b.WriteString("│\n")
	}
	drawRule("└", "┴", "┘")
	return b.String()
}
