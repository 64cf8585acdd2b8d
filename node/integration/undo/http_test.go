package undo

import (
	"testing"
	"time"

	"warren/node/nodetest"
)

// removalRequest removes messages of the queue q, or its exchange x.
type removalRequest struct {
	method, path, body string
	status, messages   int
}

func removalRequests() map[string]removalRequest {
	const limit = `"pattern":"^q$","apply-to":"queues","definition":{"max-length":2}`
	return map[string]removalRequest{
		"purge":           {"DELETE", "/api/queues/%2F/q/contents", "", 204, 5},
		"queue":           {"DELETE", "/api/queues/%2F/q", "", 204, 5},
		"exchange":        {"DELETE", "/api/exchanges/%2F/x", "", 204, 0},
		"vhost":           {"DELETE", "/api/vhosts/%2F", "", 204, 5},
		"messages":        {"POST", "/api/warren/queues/%2F/q/moves", `{"delete":true,"messages":[2]}`, 200, 1},
		"edited message":  {"POST", "/api/warren/queues/%2F/q/messages/1/resend", `{"exchange":"","routing_key":"q","payload":"new"}`, 200, 1},
		"policy":          {"PUT", "/api/policies/%2F/small", "{" + limit + "}", 201, 3},
		"operator policy": {"PUT", "/api/operator-policies/%2F/small", "{" + limit + "}", 201, 3},
		"import":          {"POST", "/api/definitions", `{"policies":[{"vhost":"/","name":"small",` + limit + `}]}`, 204, 3},
	}
}

func withEachRemoval(t *testing.T, test func(t *testing.T, s *site, r removalRequest)) {
	for name, r := range removalRequests() {
		t.Run(name, func(t *testing.T) {
			withSite(t, func(t *testing.T, s *site) {
				s.fill("q", 5, nil)
				nodetest.MustSucceed(t, s.ch.ExchangeDeclare("x", "fanout", true, false, false, false, nil))
				test(t, s, r)
			})
		})
	}
}

func TestResponseNamesTheEntry(t *testing.T) {
	withEachRemoval(t, func(t *testing.T, s *site, r removalRequest) {
		_, id := s.request("guest", r.status, r.method, r.path+"?permanent=false", r.body)
		if e := s.awaitEntry(r.messages); e.ID != id || e.Who != "guest" {
			t.Errorf("the entry is %+v, and the response has named %q", e, id)
		}

		s.request("guest", 200, "POST", "/api/warren/trash/"+id+"/undo", `{"force":true}`)
		s.request("guest", 404, "GET", "/api/warren/trash/"+id, "")
	})
}

func TestPermanentRequestLeavesNothing(t *testing.T) {
	withEachRemoval(t, func(t *testing.T, s *site, r removalRequest) {
		for _, malformed := range []string{"permanent", "permanent=", "permanent=2", "permanent=false&permanent=true", "permanent=true;a", "permanent=%zz"} {
			s.request("guest", 400, r.method, r.path+"?"+malformed, r.body)
		}

		if _, id := s.request("guest", r.status, r.method, r.path+"?permanent=true", r.body); id != "" {
			t.Errorf("the response names the entry %s", id)
		}
		nodetest.PassTime(t, 5*time.Second)
		s.wantEntries("")
	})
}

func TestDoubtfulRequestsEraseNothing(t *testing.T) {
	withSite(t, func(t *testing.T, s *site) {
		s.fill("q", 1, nil)
		id := s.remove("purge_queue q")

		s.request("guest", 404, "DELETE", "/api/warren/trash/", "")
		for _, query := range []string{"vhost=", "vhots=a", "vhost=%zz", "vhost=%2F&vhost=a"} {
			s.request("guest", 400, "DELETE", "/api/warren/trash?"+query, "")
		}
		for _, body := range []string{`{}`, `{"retention_ms":null}`, `{"retention":0}`, `{"retention_ms":-1}`, `{"retention_ms":288230376151711744}`} {
			s.request("guest", 400, "PUT", "/api/warren/trash/retention", body)
		}
		s.request("guest", 204, "DELETE", "/api/warren/trash?vhost=other", "")
		s.wantEntries("", id)

		s.request("guest", 200, "POST", "/api/warren/trash/"+id+"/undo", "")
		s.wantBodies("q", numbers(1, 1))
	})
}
