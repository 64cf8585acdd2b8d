package topology

import (
	"strconv"
	"testing"

	"warren/fsm/meta"
	"warren/mq"
)

func TestFederationExchangeRequiresLevel(t *testing.T) {
	for _, level := range []int{meta.LevelLinks - 1, meta.LevelLinks} {
		f := newFixture(t)
		if _, err := f.catalog.ProposeOnce(t.Context(), meta.SettingPut{Name: meta.LevelSetting, Value: strconv.Itoa(level)}); err != nil {
			t.Fatal(err)
		}
		_, err := f.Change(t.Context(), mq.ExchangeDeclare{Name: "x", Type: "x-federation-upstream", Args: mq.Table{{Key: "x-max-hops", Value: int64(1)}}})
		if (err == nil) != (level == meta.LevelLinks) {
			t.Errorf("at level %d: %v", level, err)
		}
	}
}
