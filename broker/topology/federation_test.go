package topology

import (
	"testing"

	"warren/mq"
)

func TestFederationExchangeCanBeDeclared(t *testing.T) {
	newFixture(t).mustChange(mq.ExchangeDeclare{Name: "x", Type: "x-federation-upstream", Args: mq.Table{{Key: "x-max-hops", Value: int64(1)}}})
}
