package diagnosis

import (
	"strings"

	"warren/internal/safetext"
	"warren/management/api"
)

// ctlCommand returns a command line that is safe to paste into a POSIX shell. Users choose the names in it.
func ctlCommand(words ...string) string {
	line := "warren ctl"
	for _, w := range words {
		line += " " + safetext.ShellWord(w)
	}
	return line
}

// ctlCommandOn returns a ctlCommand that ends in a name, which ctl must not take for an option.
func ctlCommandOn(name string, words ...string) string {
	if strings.HasPrefix(name, "-") {
		words = append(words, "--")
	}
	return ctlCommand(append(words, name)...)
}

// command returns a ctlCommand for the object.
func (n Name) command(words ...string) string {
	return ctlCommandOn(n.Name, append(words, "-p", n.VHost)...)
}

// nodeCommand returns a ctlCommand for a node. On another machine it fails, instead of acting on the wrong node.
func nodeCommand(m *api.Member, words ...string) string {
	return ctlCommand(append(words, "-n", m.Name)...)
}
