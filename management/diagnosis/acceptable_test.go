package diagnosis

import (
	"os"
	"regexp"
	"testing"
)

func TestEveryKindHasAScope(t *testing.T) {
	source, err := os.ReadFile("report.go")
	kinds := regexp.MustCompile(`Kind = "(\w+)"`).FindAllSubmatch(source, -1)
	if err != nil || len(kinds) == 0 {
		t.Fatalf("found no kinds: %v", err)
	}

	for _, m := range kinds {
		if Kind(m[1]).scope() == 0 {
			t.Errorf("%s cannot be accepted: add it to kindsByScope", m[1])
		}
	}
}
