package meta

import "fmt"

// clockAheadSetting records the dates that a clock which was ahead may have given to messages. It outlasts the nodes that
// have seen that clock.
const clockAheadSetting = "dated-ahead"

// datedAheadMarginMs lets one write cover the dates of all nodes, and those of the next minute.
const datedAheadMarginMs = 60_000

// DatedAhead reports whether a clock that was ahead may have given all dates from one time to another.
func (v *View) DatedAhead(fromMs, toMs int64) bool {
	firstMs, lastMs := v.datedAhead()
	return firstMs <= fromMs && toMs <= lastMs
}

func (v *View) datedAhead() (firstMs, lastMs int64) {
	text, _ := v.Setting(clockAheadSetting)
	_, _ = fmt.Sscan(text, &firstMs, &lastMs) // both stay 0 without the setting
	return firstMs, lastMs
}

// NoteDatedAhead returns the operation after which DatedAhead is true for a period. It forgets the dates that have passed.
func (c Current) NoteDatedAhead(fromMs, toMs, nowMs int64) Op {
	fromMs, toMs = fromMs-datedAheadMarginMs, toMs+datedAheadMarginMs
	if firstMs, lastMs := c.View().datedAhead(); lastMs > nowMs {
		fromMs, toMs = min(fromMs, firstMs), max(toMs, lastMs)
	}
	return SettingPut{Name: clockAheadSetting, Value: fmt.Sprint(fromMs, toMs)}
}
