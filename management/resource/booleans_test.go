package resource

import (
	"fmt"
	"strings"
	"testing"
)

func TestBooleansInBodies(t *testing.T) {
	h := handlerFor(newTestNode(), "guest", "administrator")
	put := func(value string, status int) string {
		return fmt.Sprint(doRequest(t, h, "PUT", "/api/warren/trash/retention", `{"retention_ms":60000,"dry_run":`+value+`}`, status))
	}

	for _, value := range []string{`true`, `1`, `"1"`, `"on"`} {
		put(value, 200)
	}
	for _, value := range []string{`2`, `1.5`, `"maybe"`, `[]`, `{"a":1}`} {
		if got := put(value, 400); !strings.Contains(got, "'dry_run' must be true or false, not "+value) || strings.Contains(got, "unmarshal") {
			t.Errorf("dry_run %s: %s", value, got)
		}
	}
}
