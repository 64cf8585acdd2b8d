package scale

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/test/harness"
	"warren/test/harness/load"
)

const (
	siteRoundTrip   = 50 * time.Millisecond
	lagSamplePeriod = 70 * time.Millisecond // no divisor of the time between two rounds
)

// startDistantStandby starts a standby that reaches its primary through relays, and waits for the first copy.
func startDistantStandby(t *testing.T, primary *harness.Cluster) *harness.Cluster {
	var relays []string
	for _, address := range primary.HTTPAddresses() {
		relay := harness.FreeAddress(t)
		relayTCP(t, relay, address, siteRoundTrip/2)
		relays = append(relays, relay)
	}
	standby := startCluster(t)
	standby.Follow(primary, relays)
	standby.WaitCaughtUp()
	return standby
}

// sampleDuring calls read periodically while work runs, and returns the results in ascending order.
func sampleDuring[T cmp.Ordered](period time.Duration, read func() T, work func()) []T {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	result := make(chan []T, 1)
	go func() {
		samples := []T{read()}
		for ctx.Err() == nil {
			load.Pause(ctx, period)
			samples = append(samples, read())
		}
		slices.Sort(samples)
		result <- samples
	}()
	work()
	cancel()
	return <-result
}

func TestStandbyLagAndPromotion(t *testing.T) {
	for _, s := range []scenario{
		{name: "consumers keep up", flags: "--rate 5000 --keep"},
		{name: "the backlog grows", flags: "--rate 5000 --keep --consumers 0"},
	} {
		t.Run(s.name, func(t *testing.T) {
			primary := startCluster(t)
			standby, m := startDistantStandby(t, primary), newMeter(t, primary)
			readLag := func() float64 { return time.Since(time.UnixMilli(standby.StandbyStatus().PointMs)).Seconds() }
			var r benchResult
			lags := sampleDuring(lagSamplePeriod, readLag, func() { r = runBench(t, primary, harness.Binary(t), s, loadTime(t)) })
			m.logf("%.0f messages/s, confirm p99 %.1f ms, median lag %.2f s", float64(r.messages())/r.Seconds, r.ConfirmMs.P99, lags[len(lags)/2])
			m.reportGoal("longest lag", fmt.Sprintf("%.2fs", slices.Max(lags)), "< 2s", slices.Max(lags) < 2)

			for i := range nodes {
				primary.Node(i + 1).Pause() // a lost site is silent, so the promotion waits for its answer
			}
			took := timePromotion(t, standby)
			m.reportGoal("promotion to the first confirm", took.Round(10*time.Millisecond).String(), "< 5s", took < 5*time.Second)
		})
	}
}

// timePromotion returns the time from the command until a copied queue confirms a message.
func timePromotion(t *testing.T, standby *harness.Cluster) time.Duration {
	st, err := standby.Status(1)
	if err != nil || len(st.Queues) == 0 {
		t.Fatalf("the standby lists no queue: %v", err)
	}
	begin := time.Now()
	standby.Node(1).MustCtl("standby", "promote")
	p := newPublisher(t, standby.Node(1).URL())
	p.publish("", st.Queues[0].Name, 0, amqp091.Publishing{Body: make([]byte, 8)})
	p.awaitAllConfirms()
	return time.Since(begin)
}

// Two primaries, of which one has a standby, take turns at full load.
func TestStandbyCostToThePrimary(t *testing.T) {
	for _, s := range []scenario{
		{name: "consumers keep up", flags: "--queues 4 --publishers 4 --consumers 4"},
		{name: "the backlog grows", flags: "--queues 4 --publishers 4 --consumers 0"},
	} {
		t.Run(s.name, func(t *testing.T) {
			alone, followed := startCluster(t), startCluster(t)
			standby, exe := startDistantStandby(t, followed), harness.Binary(t)
			without, with := &build{name: "no standby"}, &build{name: "standby"}
			for range envInt(roundsEnv, 1) {
				without.runs = append(without.runs, measureScenario(t, alone, exe, s, loadTime(t)))
				with.runs = append(with.runs, measureScenario(t, followed, exe, s, loadTime(t)))
				standby.WaitCaughtUp()
			}
			fmt.Print(sideBySide(without, with))
			ratio := with.medians()[1] / without.medians()[1]
			newMeter(t, followed).reportGoal("CPU time per message, as a ratio", fmt.Sprintf("%.2f", ratio), "<= 1.15", ratio <= 1.15)
		})
	}
}
