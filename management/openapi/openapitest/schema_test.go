package openapitest

import (
	"fmt"
	"strings"
	"testing"
)

func TestValidateMismatches(t *testing.T) {
	d := Load(t)
	for _, c := range []struct{ schema, text, want string }{
		{"Health", `{"status":"ok"}`, "<nil>"},
		{"Health", `{}`, "$.status is missing"},
		{"Health", `{"status":"fine"}`, `$.status is "fine"`},
		{"Health", `{"status":"ok","extra":1}`, "$.extra is not documented"},
		{"MessagePage", `{"queue_id":"1","items":null,"next":null,"scanned":0}`, "$.items has the type null"},
		{"MoveRequest", `{"to":{"topic":"t"}}`, "$.to.topic is not documented"},
		{"MoveRequest", `{"messages":[1,1.5]}`, "$.messages[1] has the type number"},
		{"MoveRequest", `{"rate":-1}`, "$.rate is out of range"},
	} {
		if got := fmt.Sprint(d.Validate(d.Components.Schemas.Get(c.schema), []byte(c.text))); !strings.HasPrefix(got, c.want) {
			t.Errorf("%s as %s: got %s, want %s", c.text, c.schema, got, c.want)
		}
	}
	list := d.Operation("GET /api/warren/changes").Responses.Get("200").Content.JSON()
	if d.Validate(list, []byte(`[]`)) != nil || d.Validate(list, []byte(`{"items":[]}`)) == nil {
		t.Error("oneOf must accept a list and reject an incomplete page")
	}
}
