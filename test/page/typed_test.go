//go:build browser

package page

import "testing"

// save submits the open form, and waits until it has closed.
func (b *browser) save() {
	b.t.Helper()
	b.submit()
	b.waitUntil("!" + openForm)
}

func TestFormsReadValuesAsTheNodeDoes(t *testing.T) {
	s := openShop(t)
	const ambiguousNumber = "can mean 10 or 10000"

	s.visit("#/limits?vhost=shop&open=vhost")
	s.set("limit", "max-bytes")
	s.set("value", "10.000")
	s.submit()
	s.waitForText(ambiguousNumber)
	s.set("value", "10GB")
	s.save()
	s.wantStored("vhost-limits/shop", `"max-bytes":10000000000`)

	s.visit("#/queues?vhost=shop&open=queue")
	s.set("name", "typed")
	s.setArgument("x-message-ttl", "1h30m")
	s.setArgument("x-max-length", "10.000")
	s.submit()
	s.waitForText(ambiguousNumber)
	s.setArgument("x-max-length", "7")
	s.save()
	s.wantStored("queues/shop/typed", `"x-max-length":7`, `"x-message-ttl":"1h30m"`)
	s.visit("#/queues/shop/typed")
	s.waitForText("messages expire after 1h30m")

	s.visit("#/policies?vhost=shop&open=policy")
	s.set("name", "typed")
	s.set("pattern", "^typed$")
	s.setArgument("expires", "90min")
	s.set("priority", "10.000")
	s.waitForText(ambiguousNumber)
	s.set("priority", "1_000")
	s.save()
	s.wantStored("policies/shop/typed", `"priority":1000`)
	s.wantStored("queues/shop/typed", `"expires":5400000`)

	s.visit("#/queues/shop/orders?open=move-all")
	s.set("name", "typed")
	s.set("rate", "10.000")
	s.submit()
	s.waitForText(ambiguousNumber)

	s.visit("#/trash?open=retention")
	s.set("retention", "30M")
	s.waitForText("30 minutes or 30 months")
	s.set("retention", "1440")
	s.waitForText("and have a unit")
	s.set("retention", "90min")
	s.waitForText("Entries older than 1\u202fh 30\u202fmin will be erased")
	s.save()
	s.wantStored("warren/trash", `"retention_ms":5400000`)
}
