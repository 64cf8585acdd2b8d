package address

import (
	"context"
	"errors"
	"strings"
	"testing"

	"warren/frontend"
	"warren/frontend/frontendtest"
	"warren/mq"
)

func codeOf(err error) mq.Code {
	if e, ok := errors.AsType[*mq.Error](err); ok {
		return e.Code
	}
	return 0
}

func TestVersion2IsAlwaysAccepted(t *testing.T) {
	for text, want := range map[string]Address{
		"/queues/q":               {Key: "q"},
		"/queues/a%2Fb%20c+d":     {Key: "a/b c+d"},
		"/exchanges/x":            {Exchange: "x"},
		"/exchanges/x/":           {Exchange: "x"},
		"/exchanges/x%C3%A9/k%2f": {Exchange: "xé", Key: "k/"},
	} {
		for _, permitV1 := range []bool{false, true} {
			if got, err := Parse(text, permitV1); got != want || err != nil {
				t.Errorf("Parse(%q, %v) = %+v, %v; want %+v", text, permitV1, got, err, want)
			}
		}
	}
}

func TestVersion1NeedsItsSetting(t *testing.T) {
	for text, want := range map[string]Address{
		"/exchange/x/k%2F%20": {Exchange: "x", Key: "k/%20"},
		"/exchange/x":         {Exchange: "x", KeyFromSubject: true},
		"/topic/a.#":          {Exchange: "amq.topic", Key: "a.#"},
		"/amq/queue/q":        {Key: "q"},
		"/queue/q":            {Key: "q", declares: true},
		"/queue":              {KeyFromSubject: true},
	} {
		if got, err := Parse(text, true); got != want || err != nil {
			t.Errorf("Parse(%q) = %+v, %v; want %+v", text, got, err, want)
		}
		if _, err := Parse(text, false); codeOf(err) != mq.InvalidPath || !strings.Contains(err.Error(), "amqp_address_v1") {
			t.Errorf("Parse(%q) without version 1: %v", text, err)
		}
	}
}

func TestMalformedAddressesAreRefused(t *testing.T) {
	long := strings.Repeat("n", NameBytesMax+1)
	for _, text := range []string{
		"", "/", "/queues", "/queues/", "/queues/a/b", "/queues/%", "/queues/%zz", "/queues/" + long, long,
		"/exchanges/", "/exchanges//k", "/exchanges/amq.default/k", "/exchanges/x/k/l", "/exchanges/x/" + long,
		"/exchange", "/exchange/x/k/l", "/topic", "/amq/queue/", "/amq/q", "/queue/a/b", "/temp-queue/q",
	} {
		if got, err := Parse(text, true); codeOf(err) != mq.InvalidPath {
			t.Errorf("Parse(%q) = %+v, %v", text, got, err)
		}
	}
}

func FuzzAddressOfQueueParsesToItsName(f *testing.F) {
	f.Add("a b+c/d%2F;é\x00")
	f.Fuzz(func(t *testing.T, name string) {
		_, _ = Parse(name, false)
		got, err := Parse(OfQueue(name), false)
		if name != "" && len(name) <= NameBytesMax && (err != nil || got != Address{Key: name}) {
			t.Fatalf("%q parses to %+v, %v", OfQueue(name), got, err)
		}
	})
}

func newResolver(t *testing.T, permitV1 bool) Resolver {
	s, err := frontendtest.New().Open(t.Context(), mq.User{Name: "guest"}, "/", nil)
	if err != nil {
		t.Fatal(err)
	}
	return Resolver{Session: s, PermitV1: permitV1}
}

func TestBareNameDeclaresOnlyInVersion1(t *testing.T) {
	for _, permitV1 := range []bool{false, true} {
		r := newResolver(t, permitV1)
		n, err := r.Source(t.Context(), Terminus{Address: "orders"})
		exists, _ := r.exists(t.Context(), "orders")
		if err != nil || n.Queue != "orders" || n.Temporary || exists != permitV1 {
			t.Errorf("version 1 permitted: %v; node %+v, %v; queue exists: %v", permitV1, n, err, exists)
		}
	}
}

func TestTopicSourceBindsAQueueThatEndsWithTheLink(t *testing.T) {
	r := newResolver(t, true)
	n, err := r.Source(t.Context(), Terminus{Address: "/topic/a.*"})
	if err != nil {
		t.Fatal(err)
	}
	if found, _ := r.Session.ListBindings(t.Context(), mq.Binding{Source: "amq.topic", Destination: n.Queue, Key: "a.*"}); len(found) != 1 {
		t.Errorf("bindings: %v", found)
	}
	if err := r.Release(t.Context(), n); err != nil {
		t.Fatal(err)
	}
	if exists, _ := r.exists(t.Context(), n.Queue); exists {
		t.Error("the queue outlives its link")
	}
}

func TestSourcesThatAreRefused(t *testing.T) {
	for _, c := range []struct {
		terminus Terminus
		want     mq.Code
	}{
		{Terminus{}, mq.InvalidPath},
		{Terminus{Address: "/exchanges/amq.topic/k"}, mq.InvalidPath},
		{Terminus{Address: "/queue"}, mq.InvalidPath},
		{Terminus{Address: "/exchange/missing/k"}, mq.NotFound},
		{Terminus{Dynamic: true, OtherKind: true}, mq.NotImplemented},
		{Terminus{Dynamic: true, Address: "q"}, mq.InvalidPath},
	} {
		if n, err := newResolver(t, true).Source(t.Context(), c.terminus); codeOf(err) != c.want {
			t.Errorf("%+v: node %+v, %v; want code %d", c.terminus, n, err, c.want)
		}
	}
}

// unauthorizedSession has no permission for any queue.
type unauthorizedSession struct{ frontend.Session }

func (unauthorizedSession) InspectQueue(context.Context, string) (mq.QueueDetails, error) {
	return mq.QueueDetails{}, mq.Errorf(mq.AccessRefused, "no permission")
}

func (unauthorizedSession) Change(context.Context, mq.Op) (mq.Reply, error) {
	return mq.Reply{}, mq.Errorf(mq.AccessRefused, "no permission to configure")
}

func TestRefusedSourceDoesNotRevealWhetherItsQueueExists(t *testing.T) {
	r := newResolver(t, true)
	if _, err := r.Session.Change(t.Context(), mq.QueueDeclare{Name: "present"}); err != nil {
		t.Fatal(err)
	}
	r.Session = unauthorizedSession{r.Session}
	_, present := r.Source(t.Context(), Terminus{Address: "/queue/present"})
	_, missing := r.Source(t.Context(), Terminus{Address: "/queue/missing"})
	if present == nil || missing == nil || present.Error() != missing.Error() {
		t.Errorf("got %v and %v", present, missing)
	}
}
