package demo

import (
	"encoding/json"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
)

func newDelivery(t *testing.T, e event) *amqp.Delivery {
	t.Helper()
	body, err := json.Marshal(e.body)
	if err != nil {
		t.Fatal(err)
	}
	return &amqp.Delivery{Body: body}
}

func TestEarlyOrdersCoverAllFailures(t *testing.T) {
	var failedPayments, failedShipments, stalls int
	next := orderEvents()
	for range 2 * orderRate {
		d := newDelivery(t, next())
		if withOrder(pay)(d).reject {
			failedPayments++
			continue // the order goes no further
		}
		if withOrder(ship)(d).reject {
			failedShipments++
		}
		if withOrder(sendSMS)(d).duration > smsTTL {
			stalls++
		}
	}
	if failedPayments != 1 || failedShipments != 1 || stalls != 1 {
		t.Errorf("got %d failed payments, %d failed shipments and %d stalls, want one of each", failedPayments, failedShipments, stalls)
	}
}

func TestRetriedPaymentsSucceed(t *testing.T) {
	next := orderEvents()
	for range 2 * cardTimeoutEvery {
		d := newDelivery(t, next())
		d.Headers = amqp.Table{"x-death": []any{}}
		if o := withOrder(pay)(d); o.reject || len(o.publish) != 1 {
			t.Fatalf("%s: got %+v, want a paid order", d.Body, o)
		}
	}
}

func TestInvalidOrderRejected(t *testing.T) {
	for _, body := range []string{"", "hello", "{}", "null", `{"order_id": -1}`} {
		if !withOrder(pay)(&amqp.Delivery{Body: []byte(body)}).reject {
			t.Errorf("%q was accepted", body)
		}
	}
}

func TestMailerBacklogCycle(t *testing.T) {
	backlog, peak := 0.0, 0.0
	for elapsed := time.Duration(0); elapsed < mailerCycle; elapsed += time.Second {
		backlog = max(0, backlog+orderRate-1/mailerDelay(elapsed).Seconds())
		peak = max(peak, backlog)
	}
	if peak < 1000 || peak > queueLengthMax || backlog > 0 {
		t.Errorf("the backlog peaks at %.0f and ends at %.0f, want a peak from 1000 to %d and an empty queue", peak, backlog, queueLengthMax)
	}
}
