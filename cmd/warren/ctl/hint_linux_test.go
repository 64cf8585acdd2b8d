package ctl

import (
	"bufio"
	"encoding/json"
	"io"
	"net/http"
	"os"
	"strings"
	"testing"

	"warren/management/api"
)

func TestUndoHintNeedsATerminal(t *testing.T) {
	dir, _ := startMockNode(t, func(w http.ResponseWriter, _ *http.Request) {
		json.NewEncoder(w).Encode(api.Reply{Trash: []string{"0123456789ab"}})
	})

	// firstLine returns the first line that arrives at the other end of the standard error.
	firstLine := func(otherEnd, stderr *os.File) string {
		err := run(t.Context(), "warren ctl", []string{"purge_queue", "q", "--data-dir", dir}, strings.NewReader(""), io.Discard, stderr)
		if err != nil {
			t.Fatal(err)
		}

		io.WriteString(stderr, "end\n")
		line, _ := bufio.NewReader(otherEnd).ReadString('\n')
		return strings.TrimSpace(line)
	}

	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	defer w.Close()

	if got := firstLine(r, w); got != "end" {
		t.Errorf("a pipe got %q", got)
	}
	if got := firstLine(openPTY(t)); got != "Undo with: warren ctl undo 0123456789ab" {
		t.Errorf("a terminal got %q", got)
	}
}
