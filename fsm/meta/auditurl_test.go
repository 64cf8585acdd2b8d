package meta

import (
	"strings"
	"testing"
)

func TestAuditRedactsURLPassword(t *testing.T) {
	detail := "uri: amqp://svc:" + strings.Repeat("hidden", auditDetailMax) + "@host"
	if put := (Audit{Action: "queue.declare", Detail: detail}).Put(1); strings.Contains(put.Value, "hidden") {
		t.Errorf("stored audit = %s, want the password redacted", put.Value)
	}
}
