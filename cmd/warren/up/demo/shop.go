package demo

import (
	"encoding/json"
	"math"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
)

// Mean rates, in messages per second.
const (
	orderRate = 4
	clickRate = 18
	priceRate = 2
)

// Failures depend on an order's serial number, so that each kind occurs within the first seconds.
const (
	smsStallEvery    = 150 // the SMS gateway stalls, and the messages behind this one expire
	cardTimeoutEvery = 23  // the payment fails, and succeeds when it is retried
	noPostcodeEvery  = 97  // shipping fails until a user edits the message
)

// The mailer is too slow for most of each cycle. It then catches up, so that its backlog can grow again.
const (
	mailerCycle     = 30 * time.Minute
	mailerSlowFor   = 25 * time.Minute
	mailerSlowDelay = 900 * time.Millisecond
	mailerFastDelay = 30 * time.Millisecond
)

// services returns the clients of a shop that opened at start.
func services(start time.Time) []service {
	rate := func(mean float64, period time.Duration) func() float64 {
		return func() float64 { return mean * loadFactor(time.Since(start), period) }
	}
	ackImmediately := func(*amqp.Delivery) outcome { return outcome{} }
	mail := func(*amqp.Delivery) outcome { return outcome{duration: mailerDelay(time.Since(start))} }
	return []service{
		{"storefront", []task{publisher(rate(orderRate, 170*time.Second), orderEvents())}},
		{"payment-worker", []task{consumer("payments", 10, withOrder(pay)), consumer("fraud-checks", 10, ackImmediately)}},
		{"mailer", []task{consumer("emails", 5, mail)}},
		{"warehouse", []task{consumer("inventory", 20, ackImmediately), consumer("shipping.eu", 10, withOrder(ship)), consumer("shipping.us", 10, withOrder(ship))}},
		{"sms-gateway", []task{consumer("sms", 1, withOrder(sendSMS))}},
		{"billing", []task{consumer("invoices", 20, ackImmediately)}},
		{"catalog-service", []task{publisher(rate(priceRate, 260*time.Second), priceEvent)}},
		{"search-indexer", []task{consumer("search-index", 50, ackImmediately), consumer("price-cache", 50, ackImmediately)}},
		{"click-tracker", []task{publisher(rate(clickRate, 110*time.Second), clickEvent)}},
		{"analytics-collector", []task{consumer("analytics", 100, ackImmediately)}},
	}
}

// loadFactor varies between 0.7 and 1.3. The ratio of its two periods is irrational, so it does not repeat.
func loadFactor(elapsed, period time.Duration) float64 {
	x := 2 * math.Pi * elapsed.Seconds() / period.Seconds()
	return 1 + 0.22*math.Sin(x) + 0.08*math.Sin(x*math.E)
}

func mailerDelay(elapsed time.Duration) time.Duration {
	if elapsed%mailerCycle < mailerSlowFor {
		return mailerSlowDelay
	}
	return mailerFastDelay
}

// withOrder decodes the body for handle, and rejects a message that is not an order.
func withOrder(handle func(o order, retried bool) outcome) func(*amqp.Delivery) outcome {
	return func(d *amqp.Delivery) outcome {
		var o order
		if json.Unmarshal(d.Body, &o) != nil || o.ID == 0 {
			return outcome{reject: true}
		}
		return handle(o, d.Headers["x-death"] != nil)
	}
}

func pay(o order, retried bool) outcome {
	const duration = 40 * time.Millisecond
	if o.serial()%cardTimeoutEvery == 2 && !retried {
		return outcome{duration: duration, reject: true}
	}
	o.Status = "paid"
	return outcome{duration: duration, publish: []event{o.event()}}
}

func ship(o order, _ bool) outcome { return outcome{reject: o.Address.Postcode == ""} }

func sendSMS(o order, retried bool) outcome {
	if o.serial()%smsStallEvery == 1 && !retried {
		return outcome{duration: smsTTL + 1500*time.Millisecond}
	}
	return outcome{}
}
