package diagnosis

import "warren/mq"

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
}

// lossTexts has the reasons for which queues go on losing messages. A purge or a deletion is over at once.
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
	for _, x := range s.Losses {
		v := Values{"n": x.Messages}
		texts, isLasting := lossTexts[x.Reason]
		switch {
		case x.IsExchange && x.Reason == reasonUnroutable:
			findings = append(findings, unroutableFinding(x, v))
		case x.IsExchange:
		case x.Reason == reasonRefused:
			command := ctlCommand("list_queues", "-p", x.VHost, "name", "messages", "consumers", "arguments", "policy")
			findings = append(findings, queueFinding(x.Name, QueueFull, x.Level, textQueueFull, v).withAdvice(adviceQueueFull, command))
		case isLasting:
			findings = append(findings, queueFinding(x.Name, MessagesLost, x.Level, texts.text, v).withAdvice(texts.advice, x.command("list_removals")))
		}
	}
	return findings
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
	return exchangeFinding(x.Name, kind, x.Level, text, v).withAdvice(advice, ctlCommand("timeline", "-p", x.VHost))
}
