package topology

import (
	"testing"

	"warren/mq"
)

func TestClusterQuotaAllowsRedeclare(t *testing.T) {
	e := newFixture(t).editorFor("guest", 1)
	v := e.meta.View()
	e.LimitBy(func() (int, int) { return v.QueueCount() + 1, v.ExchangeCount() + 1 })
	for _, name := range []string{"a", "a", "b"} {
		for _, op := range []mq.Op{mq.QueueDeclare{Name: name, Durable: true}, mq.ExchangeDeclare{Name: name, Type: "direct"}} {
			if _, err := e.Change(t.Context(), op); (err != nil) != (name == "b") {
				t.Errorf("%+v: %v", op, err)
			}
		}
	}
}
