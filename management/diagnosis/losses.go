package diagnosis

import (
	"warren/fsm/meta"
	"warren/management/api"
	"warren/management/role"
	"warren/mq"
	"warren/mq/mqtt"
)

// rejectionsMin is the number of rejected messages from which consumers can count as failing.
const rejectionsMin = 10

// visibleLosses returns the losses that an operator sees in one vhost, or in all if vhost is empty.
func visibleLosses(nodes []api.NodeInfo, v role.View, vhost string) (losses []api.Loss) {
	for _, n := range nodes {
		if n.Progress == nil {
			continue
		}
		for _, x := range n.Progress.Losses {
			isVisible := v.Visibility.Queue
			if x.Delayed {
				isVisible = v.Visibility.Exchange
			}
			if (vhost == "" || vhost == x.VHost) && v.Visibility.CanAccess(x.VHost) && isVisible(x.VHost, x.Name) {
				losses = append(losses, x)
			}
		}
	}
	return losses
}

// lossFindings warns of the losses that no application has asked for. The others are notices.
func (s *State) lossFindings() (findings []Finding) {
	for _, x := range s.Losses {
		name, v := Name{x.VHost, x.Name}, Values{"n": x.Messages}
		add := func(level Level, text, advice string) {
			findings = append(findings, queueFinding(name, MessagesLost, level, text, v).withAdvice(advice, name.command("list_removals")))
		}
		// Caches, live feeds and offline sessions drop messages by design. Workers that acknowledge need them all, and no
		// consumer has asked for the limit of a policy.
		_, isSession := mqtt.SessionOfQueue(x.Name)
		limitLevel := warningIf(!isSession && (x.WasAcked || x.WasAutoAcked && x.ByPolicy))
		switch { // a newer node may report other reasons
		case x.Delayed:
			f := exchangeFinding(name, MessagesLost, Warning, textDelayedLost, v)
			findings = append(findings, f.withAdvice(adviceUnroutable, ctlCommand("list_bindings", "-p", x.VHost)))
		case x.Reason == mq.Undelivered:
			add(Warning, textLettersUnroutable, adviceLettersUnroutable)
		case x.Reason == mq.DestinationFull:
			add(Warning, textLettersRefused, adviceLettersRefused)
		case x.Reason == mq.OverDelivered:
			add(Warning, textOverDelivered, adviceFailedMessages)
		case x.Reason == mq.Discarded:
			add(warningIf(x.Messages >= rejectionsMin && x.Messages > x.Acked), textRejected, adviceFailedMessages)
		case x.Reason == mq.Expired:
			add(limitLevel, textExpired, adviceExpired)
		case x.Reason == mq.OverLength:
			add(limitLevel, textOverflowed, adviceLimitLosses)
		}
	}
	return findings
}

// KeepsLatestValue reports whether an application has declared a queue so that each message replaces the previous one.
func KeepsLatestValue(q *meta.Queue) bool {
	declared, _ := q.Args.Int("x-max-length")
	effective, _ := q.EffectiveArgs().Int("x-max-length")
	return declared == 1 && effective == 1
}

func warningIf(isFault bool) Level {
	if isFault {
		return Warning
	}
	return Notice
}
