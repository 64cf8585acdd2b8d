package v10

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"

	"warren/amqp/v10/v10test"
	"warren/amqp/v10/wire"
	"warren/mq"
	"warren/mq/amqp10"
	"warren/mq/amqp10/codec"
)

func TestRequestsWaitForCreditAndKeepTheirOwn(t *testing.T) {
	runWithPublisher(t, Config{}, func(t *testing.T, f *publishFixture) {
		m := f.AttachManagement()
		for i := range requestCredit {
			m.Post("PUT", fmt.Sprint("/queues/", i), nil)
		}
		f.Flow(wire.Flow{Handle: wire.Some(m.Requests), Echo: true})
		if flow, ok := f.Next().Body.(*wire.Flow); !ok || flow.LinkCredit != wire.Some(0) {
			t.Fatalf("got %+v, want no response and no credit", flow)
		}
		f.Grant(m.Responses, requestCredit)
		for i := range requestCredit {
			if id, status, _ := m.Response(); id != fmt.Sprint("/queues/", i) || status != "201" {
				t.Fatalf("response %d is for %s, with status %s", i, id, status)
			}
		}
		m.Call("GET", "/queues/0", nil, "200")
	})
}

func TestSlowRequestDelaysNoOtherLink(t *testing.T) {
	runWithPublisher(t, Config{}, func(t *testing.T, f *publishFixture) {
		m, link, resume := f.AttachManagement(), f.AttachSender("/queues/q"), make(chan struct{})
		f.broker.BeforeCall = func(_ context.Context, call string) error {
			if call == "change" {
				<-resume
			}
			return nil
		}
		f.Grant(m.Responses, 1)
		m.Post("PUT", "/queues/slow", nil)
		f.wantOutcome(f.send(link, v10test.Addressing{}, "m"), wire.Accepted, "")

		f.Grant(m.Responses, 0) // the response must wait for new credit
		synctest.Wait()
		close(resume)
		synctest.Wait()
		f.wantOutcome(f.send(link, v10test.Addressing{}, "m"), wire.Accepted, "")
		f.Grant(m.Responses, 1)
		if _, status, _ := m.Response(); status != "201" {
			t.Errorf("status %s", status)
		}
	})
}

func TestDrainUsesUpTheCreditForResponses(t *testing.T) {
	runWithPublisher(t, Config{}, func(t *testing.T, f *publishFixture) {
		m := f.AttachManagement()
		m.Post("GET", "/queues/q", nil)
		f.Flow(wire.Flow{Handle: wire.Some(m.Responses), LinkCredit: wire.Some(5), Drain: true})
		m.Response()
		if flow := v10test.Expect[*wire.Flow](f.Session); flow.DeliveryCount != wire.Some(5) || flow.LinkCredit != wire.Some(0) || !flow.Drain {
			t.Errorf("got %+v", flow)
		}
	})
}

func TestManagementLinkMustBePaired(t *testing.T) {
	runWithPublisher(t, Config{}, func(t *testing.T, f *publishFixture) {
		f.Attach(&wire.Attach{Target: &wire.Target{Terminus: wire.Terminus{Address: "/management"}}})
		f.wantDetach(wire.InvalidField)
	})
}

func TestMessageThatIsNoRequestEndsTheSession(t *testing.T) {
	runWithPublisher(t, Config{}, func(t *testing.T, f *publishFixture) {
		m := f.AttachManagement()
		f.Grant(m.Responses, 1)
		f.Transfer(wire.Transfer{Handle: m.Requests, Settled: true}, v10test.Data(nil))
		if e := v10test.Expect[*wire.End](f.Session).Error; e.Condition != wire.InvalidField {
			t.Errorf("the session ends with %v", e)
		}
	})
}

func TestDetachedPairsCountWhileTheirRequestsRun(t *testing.T) {
	runWithPublisher(t, Config{}, func(t *testing.T, f *publishFixture) {
		resume := make(chan struct{})
		f.broker.BeforeCall = func(_ context.Context, call string) error {
			if call == "change" {
				<-resume
			}
			return nil
		}
		defer close(resume)
		for range pairsMax {
			m := f.AttachManagement()
			f.Grant(m.Responses, 1)
			m.Post("PUT", "/queues/slow", nil)
			for _, handle := range []uint32{m.Requests, m.Responses} {
				f.Send(&wire.Detach{Handle: handle, Closed: true}, nil)
				v10test.Expect[*wire.Detach](f.Session)
			}
		}
		paired := codec.ValueOf(amqp10.AppendArguments(nil, mq.Table{{Key: "paired", Value: true}}))
		if f.Attach(&wire.Attach{Target: &wire.Target{Terminus: wire.Terminus{Address: "/management"}}, Properties: paired}).Target != nil {
			t.Fatal("another pair was attached")
		}
		f.wantDetach(wire.ResourceLimitExceeded)
	})
}
