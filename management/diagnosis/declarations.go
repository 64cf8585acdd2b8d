package diagnosis

import (
	"slices"
	"strings"

	"warren/broker/route/address"
	"warren/broker/topology/arguments"
	"warren/fsm/meta"
	"warren/internal/typo"
	"warren/management/role"
	"warren/mq"
	"warren/mq/queuearg"
)

const (
	alternateExchange = "alternate-exchange"
	// typoEditsMax is the distance from a known argument up to which an unknown one is certainly a mistake.
	typoEditsMax = 2
)

// spelling finds the arguments that were meant to be others. A declaration accepts any argument, as in RabbitMQ, and
// applications add their own. It is not safe for concurrent use.
type spelling struct {
	known []string
	cache map[string]string // the results of findIntended, because many objects have the same arguments
}

func newQueueSpelling() spelling {
	s := spelling{cache: map[string]string{}}
	for row := range queuearg.All() {
		if !row.IsArgument() {
			continue
		}
		s.cache[row.Name] = ""
		if row.Support != queuearg.Ignored && row.Support != queuearg.Refused {
			s.known = append(s.known, row.Name)
		}
	}
	return s
}

func newExchangeSpelling() spelling {
	known := []string{alternateExchange, "hash-header", "hash-property", arguments.HistoryLength, arguments.CacheSize, arguments.CacheTTL}
	return spelling{known: known, cache: map[string]string{}}
}

func normalizeArgument(name string) string {
	return strings.TrimPrefix(strings.ReplaceAll(strings.ToLower(name), "_", "-"), "x-")
}

func isTypoOf(name, known string) bool {
	name, known = normalizeArgument(name), normalizeArgument(known)
	return typo.Edits(name, known) <= min(typoEditsMax, len(known)/3)
}

// findIntended returns the known argument that a name resembles, or "".
func (s spelling) findIntended(name string) string {
	for _, known := range s.known {
		if isTypoOf(name, known) {
			return known
		}
	}
	if !strings.HasPrefix(name, "x-") {
		return ""
	}
	for _, known := range s.known {
		if strings.HasSuffix(known, "-"+normalizeArgument(name)) { // as in x-ttl
			return known
		}
	}
	return typo.Nearest(name, s.known)
}

// findMistake returns a declared argument that resembles one which is not in effect, or "". A policy that sets the
// intended one thus corrects the mistake.
func (s spelling) findMistake(declared, effective mq.Table) (name, intended string) {
	for _, f := range declared {
		intended, cached := s.cache[f.Key]
		if !cached && !slices.Contains(s.known, f.Key) {
			intended = s.findIntended(f.Key)
			s.cache[f.Key] = intended
		}
		_, inEffect := effective.Get(intended)
		if intended != "" && !inEffect {
			return f.Key, intended
		}
	}
	return "", ""
}

// missingAlternate returns the name of an exchange's alternate exchange if that does not exist.
func missingAlternate(v *meta.View, x *meta.Exchange) string {
	name, _ := x.EffectiveArgs().String(alternateExchange)
	if name == "" || v.Exchange(x.VHost, name) != nil {
		return ""
	}
	return name
}

// misdeclared lists the objects that name a missing destination, or have a misspelt argument.
type misdeclared struct{ queues, exchanges []Name }

func findMisdeclared(v *meta.View) (m misdeclared) {
	ofQueues, ofExchanges := newQueueSpelling(), newExchangeSpelling()
	for q := range v.AllQueues() {
		exchange, queue := address.MissingDeadLetterTarget(v, q)
		argument, _ := ofQueues.findMistake(q.Args, q.EffectiveArgs())
		if q.Role == meta.ClientQueue && exchange+queue+argument != "" {
			m.queues = append(m.queues, Name{q.VHost, q.Name})
		}
	}
	for h := range v.VHosts() {
		for x := range v.EachExchange(h.Name) {
			argument, _ := ofExchanges.findMistake(x.Args, x.EffectiveArgs())
			if argument != "" || missingAlternate(v, x) != "" {
				m.exchanges = append(m.exchanges, Name{x.VHost, x.Name})
			}
		}
	}
	return m
}

// findings checks again the objects that are in vhosts and visible to the operator, because m may be outdated.
func (m misdeclared) findings(v role.View, vhosts []string) (findings []Finding) {
	inScope, ofQueues, ofExchanges := setOf(vhosts), newQueueSpelling(), newExchangeSpelling()
	check := func(names []Name, checkObject func(Name) []Finding) {
		limit := len(findings) + searchedObjectsMax
		for _, name := range names {
			if inScope[name.VHost] && len(findings) < limit {
				findings = append(findings, checkObject(name)...)
			}
		}
	}
	check(m.queues, func(name Name) []Finding { return checkQueueDeclaration(v, name, ofQueues) })
	check(m.exchanges, func(name Name) []Finding { return checkExchangeDeclaration(v, name, ofExchanges) })
	return findings
}

func checkQueueDeclaration(v role.View, name Name, s spelling) (findings []Finding) {
	q := v.Queue(name.VHost, name.Name)
	if q == nil {
		return nil
	}
	add := func(kind Kind, level Level, text, advice string, values Values) {
		command := ctlCommand("list_queues", "-p", q.VHost, "name", "arguments", "policy")
		findings = append(findings, queueFinding(name, kind, level, text, values).withAdvice(advice, command))
	}
	exchange, queue := address.MissingDeadLetterTarget(v.Unfiltered(), q)
	switch { // a restricted user must not learn which other objects exist
	case exchange != "" && v.Visibility.Exchange(q.VHost, exchange):
		add(MissingDestination, Warning, textNoDeadLetterExchange, adviceMissingDestination, Values{"destination": exchange})
	case queue != "" && v.Visibility.Queue(q.VHost, queue):
		add(MissingDestination, Warning, textNoDeadLetterQueue, adviceMissingDestination, Values{"destination": queue})
	}
	argument, intended := s.findMistake(q.Args, q.EffectiveArgs())
	if argument != "" {
		add(UnknownArgument, warningIf(isTypoOf(argument, intended)), textQueueArgument, adviceQueueArgument, Values{"argument": argument, "intended": intended})
	}
	return findings
}

func checkExchangeDeclaration(v role.View, name Name, s spelling) (findings []Finding) {
	x := v.Exchange(name.VHost, name.Name)
	if x == nil {
		return nil
	}
	add := func(kind Kind, level Level, text, advice string, values Values) {
		command := ctlCommand("list_exchanges", "-p", x.VHost, "name", "arguments", "policy")
		findings = append(findings, exchangeFinding(name, kind, level, text, values).withAdvice(advice, command))
	}
	alternate := missingAlternate(v.Unfiltered(), x)
	if alternate != "" && v.Visibility.Exchange(x.VHost, alternate) {
		add(MissingDestination, Warning, textNoAlternate, adviceMissingDestination, Values{"destination": alternate})
	}
	argument, intended := s.findMistake(x.Args, x.EffectiveArgs())
	if argument != "" {
		add(UnknownArgument, warningIf(isTypoOf(argument, intended)), textExchangeArgument, adviceArgument, Values{"argument": argument, "intended": intended})
	}
	return findings
}
