package history

import (
	"testing"

	"warren/fsm/meta"
)

func TestOnlyANearMissIsCorrected(t *testing.T) {
	keys := newBindingKeys(&meta.Exchange{Type: "topic"})
	for _, key := range []string{
		"order.created", "invoice.*.paid", "audit.payment.#", "user.locked", "shard12", "region.de", "tenantA", "v.1.23", "job.a1b2c3d4",
	} {
		keys.add(key)
	}

	for key, want := range map[string]string{
		"order.craeted":    "order.created",
		"orders.created":   "order.created",
		"ordr.created":     "order.created",
		"Order_Created":    "order.created",
		"invoice.42.piad":  "invoice.42.paid",
		"audit.paymnt.x.y": "audit.payment.x.y",
		"user.blocked":     "",
		"user.looked":      "",
		"order.create":     "",
		"order.created":    "",
		"order.updated":    "",
		"ordr.shipped":     "",
		"user.unlocked":    "",
		"shard13":          "",
		"shard1":           "",
		"shard21":          "",
		"region.dk":        "",
		"tenantB":          "",
		"v.12.3":           "",
		"job.a1b2e3d4":     "",
		"":                 "",
	} {
		if got := keys.correct(key); got != want {
			t.Errorf("%q is corrected to %q, want %q", key, got, want)
		}
	}
}

func TestGeneratedNames(t *testing.T) {
	for name, want := range map[string]bool{
		"reply-3f2b8c1e9d7a4b6c8e0f1a2b3c4d5e6f": true,
		"0b9e2c44-51aa-4f0e-9c3d-7d1e5a6b8f90":   true,
		"job-e0fe9b":                             true,
		"client.48213":                           true,
		"amq.gen-abc":                            true,
		"orders.v2":                              false,
		"s3-uploads":                             false,
		"facade":                                 false,
	} {
		if looksGenerated(name) != want {
			t.Errorf("%s looks generated: %v", name, !want)
		}
	}
}
