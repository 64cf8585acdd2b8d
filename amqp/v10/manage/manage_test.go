package manage

import (
	"errors"
	"strings"
	"testing"

	"warren/amqp/v10/v10test"
	"warren/frontend/frontendtest"
	"warren/mq"
	"warren/mq/amqp10"
)

// serve returns the status of the response to a request, or "" if there is none.
func serve(t *testing.T, payload []byte) (status string) {
	session, _ := frontendtest.New().Open(t.Context(), mq.User{}, "/", nil)
	n := Node{Session: session, Renew: func(string) error { return nil }, ClientError: func(err error, _ string) *mq.Error {
		e, _ := errors.AsType[*mq.Error](err)
		return e
	}}
	request, err := Parse(payload)
	if err != nil {
		return ""
	}
	encoded, err := n.Serve(t.Context(), request)
	var response amqp10.Message
	if err := errors.Join(err, response.Parse(encoded)); err != nil {
		t.Fatal(err)
	}
	return string(response.Property(amqp10.FieldSubject).Data)
}

func TestMalformedRequestsGetStatus400(t *testing.T) {
	long := strings.Repeat("n", 256)
	binding := func(key string, value any) mq.Table {
		return mq.Table{{Key: "source", Value: "amq.direct"}, {Key: "destination_queue", Value: "q"}, {Key: key, Value: value}}
	}
	for _, c := range []struct {
		method, path string
		body         any
	}{
		{"PATCH", "/queues/q", nil},
		{"GET", "queues", nil},
		{"GET", "/queues/a/b", nil},
		{"GET", "/queues/%zz", nil},
		{"PUT", "/queues/", nil},
		{"PUT", "/queues/" + long, nil},
		{"DELETE", "/queues/a%0Ab", nil},
		{"PUT", "/queues/q", []byte("no map")},
		{"PUT", "/queues/q", mq.Table{{Key: "durable", Value: "yes"}}},
		{"PUT", "/queues/q", mq.Table{{Key: "unknown", Value: true}}},
		{"PUT", "/queues/q", mq.Table{{Key: "arguments", Value: true}}},
		{"PUT", "/exchanges/x", mq.Table{{Key: "arguments", Value: mq.Table{{Key: long, Value: true}}}}},
		{"POST", "/bindings", nil},
		{"POST", "/bindings", binding("destination_exchange", "x")},
		{"POST", "/bindings", binding("binding_key", long)},
		{"GET", "/bindings?src=x&key=k", nil},
		{"DELETE", "/bindings/src=x;dstq=q;colour=red", nil},
		{"PUT", "/auth/tokens", nil},
	} {
		if status := serve(t, v10test.Request(c.method, c.path, c.body)); status != statusBadRequest {
			t.Errorf("%s %.40s %.80v: status %q", c.method, c.path, c.body, status)
		}
	}
}

func TestNullBodyMayPrecedeTheProperties(t *testing.T) {
	if status := serve(t, append([]byte(nullBody), v10test.Request("DELETE", "/queues/q", nil)...)); status != statusOK {
		t.Errorf("status %q", status)
	}
}

func FuzzResponseIsWellFormed(f *testing.F) {
	f.Add(v10test.Request("PUT", "/queues/q", mq.Table{{Key: "arguments", Value: mq.Table{{Key: "x-expires", Value: int64(1)}}}}))
	f.Add(v10test.Request("GET", "/bindings?src=x&dstq=q&key=a+b", nil))
	f.Add(v10test.Request("DELETE", "/bindings/src=x;dste=y;key=;args=h", nil))
	f.Fuzz(func(t *testing.T, payload []byte) { serve(t, payload) })
}
