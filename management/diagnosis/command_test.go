package diagnosis

import (
	"os/exec"
	"strconv"
	"strings"
	"testing"
)

func TestShellReadsNamesBack(t *testing.T) {
	for _, name := range []string{"-q", "- it's", "-$(echo x) `echo y` *", "-a\n'$HOME'\x1b1\xff\u202e", "-订单\\"} {
		command := Name{name, name}.command("peek")
		if strings.ContainsFunc(command, func(r rune) bool { return !strconv.IsPrint(r) }) {
			t.Errorf("%q is not printable", command)
		}
		got, err := exec.Command("bash", "-c", "printf '%s|' "+command).Output()
		if want := "warren|ctl|peek|-p|" + name + "|--|" + name + "|"; err != nil || string(got) != want {
			t.Errorf("%s: got %q, %v", command, got, err)
		}
	}
}
