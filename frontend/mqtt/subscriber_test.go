package mqtt

import (
	"context"
	"strconv"
	"strings"
	"testing"

	"warren/frontend/mqtt/wire"
	"warren/mq"
	core "warren/mq/mqtt"
)

// CheckReceive refuses the filter "withdrawn", to which fakeSubscriber lets a client subscribe.
func (fakeQueues) CheckReceive(_ context.Context, filter string) error {
	if filter == "withdrawn" {
		return mq.Errorf(mq.AccessRefused, "read access refused")
	}
	return nil
}

func TestNewTokenMustCoverSubscriptions(t *testing.T) {
	token := wire.Properties{}.WithString(wire.AuthenticationMethod, tokenMethod).WithString(wire.AuthenticationData, "ann")
	withFixture(t, Config{KeepUnauthorized: true}, func(f *fixture) {
		c := f.subscribeTo(token)
		c.send(&wire.Auth{Reason: wire.Reauthenticate, Properties: token})
		expectPacket[*wire.Auth](c)
		c.send(&wire.Subscribe{ID: 1, Subscriptions: []wire.Subscription{{Filter: "withdrawn"}}})
		expectPacket[*wire.Suback](c)
		c.send(&wire.Auth{Reason: wire.Reauthenticate, Properties: token})
		c.expectClose(wire.NotAuthorized)
	})
}

func TestSubscriptionLimits(t *testing.T) {
	for prefix, want := range map[string]int{"": subscriptionsMax, "$share/g/": sharedSubscriptionsMax, strings.Repeat("x", 32<<10-5): filterBytesMax / (32 << 10)} {
		var set subscriptionSet
		filter := func(i int) string { return prefix + strconv.Itoa(10_000+i) }
		n := 0
		for ; n <= want && set.checkRoom(filter(n)) == nil; n++ {
			set.put(&subscription{Subscription: core.Subscription{Filter: filter(n)}})
		}
		if n != want {
			t.Fatalf("%.20q: the set took %d subscriptions, want %d", prefix, n, want)
		}
		if err := set.checkRoom(filter(0)); err != nil {
			t.Errorf("%.20q: a replacement was refused: %v", prefix, err)
		}
		if set.remove(filter(0)); set.checkRoom(filter(n)) != nil {
			t.Errorf("%.20q: a removal made no room", prefix)
		}
	}
}
