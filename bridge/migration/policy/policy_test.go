package policy

import (
	"testing"

	"warren/fsm/meta"
	"warren/mq"
)

func table(pairs ...any) (t mq.Table) {
	for i := 0; i < len(pairs); i += 2 {
		value := pairs[i+1]
		if n, ok := value.(int); ok {
			value = int64(n)
		}
		t = append(t, mq.Field{Key: pairs[i].(string), Value: value})
	}
	return t
}

func newPolicy(name, pattern string, priority int64, pairs ...any) meta.Policy {
	return meta.Policy{Name: name, Pattern: pattern, ApplyTo: meta.ApplyToAll, Priority: priority, Definition: table(pairs...)}
}

func TestRisksOf(t *testing.T) {
	const rabbit4, rabbit3 Broker = "4.3.6", "3.13.7"
	classic, quorum := Target{Name: "q", Kind: meta.ApplyToClassic}, Target{Name: "q", Kind: meta.ApplyToQuorum}
	exchange, stream := Target{Name: "q", Kind: meta.ApplyToExchanges}, Target{Name: "q", Kind: meta.ApplyToStreams}
	limitedQueue := Target{Name: "q", Kind: meta.ApplyToClassic, Args: table("x-max-length", 5)}
	rejectingQueue := Target{Name: "q", Kind: meta.ApplyToQuorum, Args: table("x-max-length", 5, "x-overflow", "reject-publish")}
	accentedQueue := Target{Name: "größe", Kind: meta.ApplyToClassic}
	limit, exempt := newPolicy("limit", "", 0, "max-length", 1), newPolicy("exempt", "^q", 1, "queue-version", 2)
	deadLetter := newPolicy("dead", "", 0, "dead-letter-exchange", "x")
	asOperatorPolicy := func(p meta.Policy) meta.Policy { p.Operator = true; return p }
	type policies = []meta.Policy
	for name, c := range map[string]struct {
		broker  Broker
		target  Target
		before  policies
		changed meta.Policy
		want    string
	}{
		"a new limit":                                            {Warren, classic, nil, limit, "max-length"},
		"a limit hidden by a higher priority":                    {Warren, classic, policies{exempt}, limit, ""},
		"a higher limit":                                         {Warren, classic, policies{limit}, newPolicy("limit", "", 0, "max-length", 2), ""},
		"a limit above the argument":                             {Warren, limitedQueue, nil, newPolicy("limit", "", 0, "max-length", 6), ""},
		"a shorter age":                                          {Warren, stream, policies{newPolicy("age", "", 0, "max-age", "1D")}, newPolicy("age", "", 0, "max-age", "23h"), "max-age"},
		"an exemption that stops matching":                       {Warren, classic, policies{exempt, limit}, newPolicy("exempt", "^other", 1, "queue-version", 2), "max-length"},
		"an operator's limit":                                    {Warren, classic, policies{exempt}, asOperatorPolicy(limit), "max-length"},
		"a new dead-letter exchange":                             {Warren, classic, nil, deadLetter, ""},
		"a hidden dead-letter exchange":                          {Warren, classic, policies{deadLetter}, exempt, "dead-letter-exchange"},
		"a new key for dead letters":                             {Warren, classic, policies{deadLetter}, newPolicy("dead", "", 0, "dead-letter-exchange", "x", "dead-letter-routing-key", "k"), "dead-letter-routing-key"},
		"a hidden overflow":                                      {Warren, limitedQueue, policies{newPolicy("full", "", 0, "overflow", "reject-publish")}, exempt, "overflow"},
		"an overflow policy overrides the argument in RabbitMQ":  {rabbit4, rejectingQueue, nil, newPolicy("full", "", 0, "overflow", "drop-head"), "overflow"},
		"the argument overrides an overflow policy in Warren":    {Warren, rejectingQueue, nil, newPolicy("full", "", 0, "overflow", "drop-head"), ""},
		"a hidden alternate exchange":                            {Warren, exchange, policies{newPolicy("rest", "", 0, "alternate-exchange", "x")}, exempt, "alternate-exchange"},
		"a limit on an exchange":                                 {Warren, exchange, nil, limit, ""},
		"a hidden policy that lifted the default delivery limit": {rabbit4, quorum, policies{newPolicy("lift", "", 0, "delivery-limit", -1)}, newPolicy("other", "", 1, "overflow", "drop-head"), "delivery-limit"},
		"a limit above the default":                              {rabbit4, quorum, nil, newPolicy("limit", "", 0, "delivery-limit", 50), ""},
		"a delivery limit on a version without a default":        {rabbit3, quorum, nil, newPolicy("limit", "", 0, "delivery-limit", 50), "delivery-limit"},
		"a key for another queue type":                           {rabbit4, classic, nil, newPolicy("limit", "", 0, "delivery-limit", 5, "max-length", 1), ""},
		"a key for another queue type on Warren":                 {Warren, classic, nil, newPolicy("limit", "", 0, "delivery-limit", 5, "max-length", 1), "max-length"},
		"a limit with a stream's filter":                         {rabbit4, classic, nil, newPolicy("limit", "", 0, "stream-filter-size-bytes", 32, "max-length-bytes", 1), "max-length-bytes"},
		"a limit with a stream's filter on Warren":               {Warren, classic, nil, newPolicy("limit", "", 0, "stream-filter-size-bytes", 32, "max-length-bytes", 1), ""},
		"max-age hidden by a queue-version policy":               {rabbit4, stream, policies{exempt}, newPolicy("age", "", 0, "max-age", "1D"), ""},
		"max-age below a queue-version policy on Warren":         {Warren, stream, policies{exempt}, newPolicy("age", "", 0, "max-age", "1D"), "max-age"},
		"max-age hidden by a delayed-retry policy":               {rabbit4, stream, policies{newPolicy("a", "", 1, "delayed-retry-type", "all", "delayed-retry-min", 1)}, newPolicy("age", "", 0, "max-age", "1D"), ""},
		"a pattern that counts bytes":                            {rabbit4, accentedQueue, nil, newPolicy("limit", "^.{7}$", 0, "max-length", 1), "max-length"},
		"a pattern that counts bytes on Warren":                  {Warren, accentedQueue, nil, newPolicy("limit", "^.{7}$", 0, "max-length", 1), ""},
		"a non-ASCII pattern":                                    {rabbit4, accentedQueue, nil, newPolicy("limit", "^grö", 0, "max-length", 1), "max-length"},
		"a case-insensitive non-ASCII pattern":                   {rabbit4, accentedQueue, nil, newPolicy("limit", "(?i)^GRÖ", 0, "max-length", 1), ""},
		"equal priorities on Warren":                             {Warren, classic, policies{newPolicy("a", "", 0, "queue-version", 2)}, limit, ""},
		"equal priorities on RabbitMQ":                           {rabbit4, classic, policies{newPolicy("a", "", 0, "queue-version", 2)}, limit, "max-length"},
		"a pattern that only RabbitMQ supports":                  {rabbit4, classic, policies{newPolicy("a", `(.)\1`, 1, "queue-version", 2)}, limit, "max-length"},
	} {
		before := NewSet(c.broker, c.before...)
		got := ""
		for _, risk := range before.RisksOf(before.With(c.changed), []Target{c.target}) {
			got = risk.Key
		}
		if got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

func TestComparePrefersOtherRisksToDeliveryLimit(t *testing.T) {
	q := Target{Name: "q", Kind: meta.ApplyToQuorum}
	if risk, _ := Compare(q, NewSet(Warren).Apply(q), NewSet("3.13.7").Apply(q)); !risk.Default {
		t.Errorf("without policies: %+v", risk)
	}
	if risk, _ := Compare(q, NewSet(Warren).Apply(q), NewSet("3.13.7", newPolicy("dead", "", 0, "dead-letter-exchange", "x")).Apply(q)); risk.Default || risk.Key == "" {
		t.Errorf("with a dead-letter exchange on RabbitMQ only: %+v", risk)
	}
	limited := NewSet(Warren, newPolicy("limit", "", 0, "delivery-limit", 5))
	if risk, _ := Compare(q, limited.Apply(q), NewSet("4.3.6", newPolicy("dead", "", 0, "dead-letter-exchange", "x")).Apply(q)); risk.Key != "dead-letter-exchange" {
		t.Errorf("with a delivery limit on Warren and a dead-letter exchange on RabbitMQ: %+v", risk)
	}
}
