package command

import (
	"fmt"
	"strings"

	"warren/fsm/meta"
	"warren/internal/typed"
	"warren/management/definitions"
	"warren/mq/queuearg"
)

// These functions say how a command that has succeeded has read the sizes and durations that were typed with a unit.
// They return "" for plain numbers, so that the output for RabbitMQ's forms is RabbitMQ's.

func understood(text, meaning string) string {
	if _, err := typed.Integer(text); err == nil || text == "" {
		return ""
	}
	return fmt.Sprintf("%s is %s.", text, meaning)
}

func understoodSize(text string) string {
	bytes, _ := typed.Bytes.Parse(text)
	return understood(text, typed.Bytes.Describe(bytes))
}

func understoodDuration(text string) string {
	d, _ := typed.Duration(text)
	return understood(text, typed.DescribeDuration(d))
}

func understoodSizeArg(i int) func(*Line) string {
	return func(l *Line) string { return understoodSize(bannerArg(i)(l)) }
}

func understoodDurationArg(l *Line) string { return understoodDuration(l.Args[0]) }

func understoodQuota(l *Line) string {
	limits, _ := parseDefinition([]byte(l.Args[0]))
	quota, _ := limits.String(meta.MaxBytesLimit)
	return understoodSize(quota)
}

func understoodRetention(l *Line) string {
	return joinSentences(
		understoodSize(l.option("max-length-bytes")),
		understoodSize(l.option("stream-max-segment-size-bytes")),
		understoodDuration(l.option("max-age")),
	)
}

func understoodPolicy(l *Line) string {
	given, _ := parseDefinition([]byte(l.Args[2]))
	stored, _ := definitions.PolicyDefinition(given)

	var sentences []string
	for i, f := range given {
		text, isText := f.Value.(string)
		if row := queuearg.PolicyKey(f.Key); isText && row.IsTyped() {
			sentences = append(sentences, understood(text, row.Describe(stored[i].Value)))
		}
	}
	return joinSentences(sentences...)
}

func joinSentences(sentences ...string) string {
	return strings.Join(strings.Fields(strings.Join(sentences, " ")), " ")
}
