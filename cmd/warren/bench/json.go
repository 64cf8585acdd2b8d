package bench

import (
	"encoding/json"
	"io"
	"time"
)

// result is what `warren bench --json` prints.
type result struct {
	Published      uint64       `json:"published"`
	Confirmed      uint64       `json:"confirmed"`
	Consumed       uint64       `json:"consumed"`
	Lost           uint64       `json:"lost"` // confirmed, or sent if there are no confirms, and not consumed
	Duplicates     uint64       `json:"duplicates"`
	Rejected       uint64       `json:"rejected"`
	PublishSeconds float64      `json:"publish_seconds"` // from the first publish to the last confirm
	Seconds        float64      `json:"seconds"`         // from the first publish to the last delivery
	ConfirmMs      *percentiles `json:"confirm_ms,omitempty"`
	EndToEndMs     *percentiles `json:"end_to_end_ms,omitempty"` // from publish to delivery
}

// percentiles holds latencies in milliseconds.
type percentiles struct {
	P50  float64 `json:"p50"`
	P95  float64 `json:"p95"`
	P99  float64 `json:"p99"`
	P999 float64 `json:"p999"`
	Max  float64 `json:"max"`
}

func printJSON(out io.Writer, r *benchRun, publishTime, totalTime time.Duration) error {
	c := r.counters
	res := result{
		Published: c.published.Load(), Confirmed: c.confirmed.Load(), Consumed: c.consumed.Load(),
		Duplicates: c.duplicates.Load(), Rejected: c.nacked.Load(),
		PublishSeconds: publishTime.Seconds(), Seconds: totalTime.Seconds(),
	}
	if r.confirmWindow > 0 {
		res.ConfirmMs = r.confirmLatency.percentilesMs()
	}
	if r.options.consumers > 0 {
		res.Lost, res.EndToEndMs = c.lostCount(), r.endToEndLatency.percentilesMs()
	}
	return json.NewEncoder(out).Encode(res)
}

func (h *histogram) percentilesMs() *percentiles {
	var ms [5]float64
	for i, d := range h.percentiles(reportedQuantiles...) {
		ms[i] = float64(d) / float64(time.Millisecond)
	}
	return &percentiles{ms[0], ms[1], ms[2], ms[3], ms[4]}
}
