package pump

import (
	"testing"

	"warren/amqp/wire"
	"warren/internal/simtime"
	"warren/mq"
)

func TestPollWithoutIdentitiesDisablesDedup(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		level11 := mq.Field{Key: "capabilities", Value: mq.Table{{Key: wire.LinkCapability, Value: true}}}
		ends := &Ends{}
		defer ends.Close()
		_, ends.Source = newFakeBroker(t, "4.3.0", level11)
		_, ends.Destination = newFakeBroker(t, "4.3.0", level11)
		p := &pump{Config: Config{Poll: true, AckMode: OnConfirm}, ends: ends}
		if err := p.enableDedup(t.Context()); err != nil || p.dedup.enabled || !ends.Source.Extended() {
			t.Errorf("error %v, deduplication %v, extended %v", err, p.dedup.enabled, ends.Source.Extended())
		}
	})
}
