package diagnosis

import (
	"cmp"
	"slices"

	"warren/mq"
)

// These repeat reasons of package loss, which would make every reader of a Report depend on the storage.
const (
	reasonUnroutable = "unroutable"
	reasonRefused    = "refused"
	reasonCycle      = "dead_letter_cycle"
)

// Loss counts the messages that a queue or an exchange has recently lost for one reason, according to the history.
type Loss struct {
	Name
	VHostVersion uint64 // see meta.View.VHostVersion
	IsExchange   bool
	IsDelayed    bool // the exchange had accepted the messages for later
	Reason       string
	Level        Level
	Messages     uint64
	BeginMs      int64
	IsRecurring  bool // the object had been losing messages before
	ByExpiry     bool // the queue was unused for its x-expires period
	// Key is that of a lost route. It is empty unless the operator may see it.
	Key string
}

// lossTexts has the reasons for which queues go on losing messages. A purge or a deletion by a client is over at once.
var lossTexts = map[string]struct{ text, advice string }{
	mq.Undelivered.String():     {textLettersUnroutable, adviceLettersUnroutable},
	reasonCycle:                 {textLettersCycle, adviceLettersCycle},
	mq.DestinationFull.String(): {textLettersRefused, adviceLettersRefused},
	mq.OverDelivered.String():   {textOverDelivered, adviceFailedMessages},
	mq.Discarded.String():       {textRejected, adviceFailedMessages},
	mq.Expired.String():         {textExpired, adviceExpired},
	mq.OverLength.String():      {textOverflowed, adviceLimitLosses},
}

// lossFindings words the losses. The history has judged them.
func (s *State) lossFindings() (findings []Finding) {
	losses := slices.Clone(s.Losses)
	slices.SortFunc(losses, func(a, b Loss) int { return cmp.Compare(b.novelty(), a.novelty()) })

	for i, x := range losses {
		f, isReported := lossFinding(x)
		if !isReported {
			continue
		}

		// A report cannot list them all, so the newest come first.
		if len(losses) > findingsPerKindMax {
			f.rank = i
		}
		findings = append(findings, f)
	}
	return findings
}

func (x *Loss) novelty() int64 {
	if x.IsRecurring {
		return 0
	}
	return x.BeginMs
}

func lossFinding(x Loss) (f Finding, isReported bool) {
	v := Values{"n": x.Messages}
	texts, isLasting := lossTexts[x.Reason]
	switch {
	case x.IsExchange:
		return unroutableFinding(x, v), x.Reason == reasonUnroutable
	case x.Reason == reasonRefused:
		command := ctlCommand("list_queues", "-p", x.VHost, "name", "messages", "consumers", "arguments", "policy")
		return queueFinding(x.Name, QueueFull, x.Level, textQueueFull, v).withAdvice(adviceQueueFull, command), true
	case x.ByExpiry:
		command := ctlCommand("timeline", "-p", x.VHost, "--queue", x.Name.Name)
		return queueFinding(x.Name, MessagesLost, x.Level, textQueueExpired, v).withAdvice(adviceQueueExpired, command), true
	case isLasting:
		return queueFinding(x.Name, MessagesLost, x.Level, texts.text, v).withAdvice(texts.advice, x.command("list_removals")), true
	}
	return Finding{}, false
}

func unroutableFinding(x Loss, v Values) Finding {
	kind, text, advice := Unroutable, textUnroutable, adviceUnroutable
	switch {
	case x.IsDelayed:
		kind, text = MessagesLost, textDelayedLost
	case x.Level == Notice:
		advice = adviceNoSubscriber
	case x.Name.Name == "amq.default":
		advice = adviceNoSuchQueue
	}

	if x.Key != "" {
		text, v["key"] = textUnroutableKey, x.Key
	}
	return exchangeFinding(x.Name, kind, x.Level, text, v).withAdvice(advice, ctlCommand("timeline", "-p", x.VHost))
}
