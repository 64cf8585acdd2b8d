package command

import (
	"warren/internal/timetext"
	"warren/management/api"
	"warren/management/command/output"
)

// periodHelp describes the options since and until.
const periodHelp = "<time> is " + timetext.Examples + ". A day means its beginning, but the same day as --since and --until means all of it."

// describeSearch states how the node has read a period, so that a misread time is not taken for a quiet night.
func describeSearch(sinceMs, untilMs int64) string {
	return "Searched " + timetext.FormatPeriod(sinceMs, untilMs) + "."
}

// showSearch prints the result of describeSearch.
func (l *Line) showSearch(reply *api.Reply) {
	if reply.Message != "" {
		l.Print.Infof("%s", output.Printable(reply.Message))
	}
}
