package tail

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"warren/internal/simtime"
	"warren/management/api"
	"warren/management/command/output"
)

// scriptedTail is a Follower that gets one prepared response per poll, and then empty ones. A nil response is
// an outage.
type scriptedTail struct {
	Follower
	out, warnings strings.Builder
	closed        bool
}

func newScriptedTail(style output.Style, responses ...*api.Tailed) *scriptedTail {
	s := &scriptedTail{}
	s.Print, s.JSON, s.Banner = output.New(&s.out, style), style.Formatter == "json", "banner"
	s.Warn = func(format string, args ...any) { fmt.Fprintf(&s.warnings, format+"\n", args...) }
	s.Poll = func(_ context.Context, _ string, last bool) (r *api.Tailed, err error) {
		if s.closed = last; last || len(responses) == 0 {
			return &api.Tailed{}, nil
		}
		if r, responses = responses[0], responses[1:]; r == nil {
			err = errors.New("no leader")
		}
		return r, err
	}
	return s
}

func pollResult(bodies ...string) *api.Tailed {
	r := &api.Tailed{}
	for _, body := range bodies {
		r.Items = append(r.Items, api.TailMessage{Message: api.Message{State: "routed", RoutingKey: "a\tb", Payload: body, PayloadEncoding: "string"}})
	}
	return r
}

func TestMessagePrintedAsOneEscapedLine(t *testing.T) {
	const controlChars = "x\n\x1b[2J\r\u009b\u202e"
	for _, formatter := range []string{"", "json"} {
		s := newScriptedTail(output.Style{Formatter: formatter, Quiet: true}, pollResult(controlChars, "beyond the count"))
		if s.Count = 1; errors.Join(s.Run(t.Context()), s.Print.Close()) != nil || !s.closed {
			t.Fatal("the tail failed, or is still open")
		}
		line := strings.TrimSuffix(s.out.String(), "\n")
		var m api.TailMessage
		if strings.ContainsAny(line, "\n\x1b\r\u009b\u202e") || s.JSON && (json.Unmarshal([]byte(line), &m) != nil || m.Payload != controlChars) ||
			!s.JSON && strings.Count(line, "\t") != 4 {
			t.Errorf("formatter %q printed %q", formatter, line)
		}
	}
}

func TestTailSurvivesShortOutage(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		gapResult := &api.Tailed{Gaps: []api.TailGap{{Node: "two", Reason: api.GapUnreachable}}}
		s := newScriptedTail(output.Style{}, pollResult("before"), nil, nil, gapResult, gapResult, &api.Tailed{Skipped: 7}, pollResult("after"))
		ctx, interrupt := context.WithCancel(t.Context())
		time.AfterFunc(time.Minute, interrupt)
		if err := s.Run(ctx); err != nil || !s.closed || !strings.HasSuffix(s.out.String(), "after\n") {
			t.Errorf("error %v, closed %t, output %q", err, s.closed, &s.out)
		}
		for _, text := range []string{"no leader", "two is unreachable", "skipped 7"} {
			if strings.Count(s.warnings.String(), text) != 1 {
				t.Errorf("want %q once in %q", text, &s.warnings)
			}
		}
	})
}

func TestTailFailsAfterLongOutage(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		if s := newScriptedTail(output.Style{}, append([]*api.Tailed{{}}, make([]*api.Tailed, 1000)...)...); s.Run(t.Context()) == nil {
			t.Error("Run = nil, want an error")
		}
	})
}
