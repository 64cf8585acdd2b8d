package api

import "strings"

// Setting is one effective configuration value, with its key in the configuration file.
type Setting struct{ Key, Value string }

// String formats the setting as a line of the configuration file. It quotes a value that would otherwise be
// trimmed or parsed as a comment.
func (s Setting) String() string {
	if strings.Contains(s.Value, "#") || strings.TrimSpace(s.Value) != s.Value {
		return s.Key + " = '" + s.Value + "'"
	}
	return s.Key + " = " + s.Value
}
