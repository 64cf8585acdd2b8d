package budget

import "sync/atomic"

// meterStep is the unit in which a Meter reserves.
const meterStep = 4 << 10

// Meter counts the bytes of one user of an Account, such as a connection. It updates the account only in
// multiples of meterStep, so that small messages do not contend for the account. It is safe for concurrent
// use.
type Meter struct {
	Account *Account
	bytes   atomic.Int64
}

// Bytes returns the meter's count.
func (m *Meter) Bytes() int64 { return m.bytes.Load() }

// Add counts bytes, as Account.Add does.
func (m *Meter) Add(bytes int64) {
	total := m.bytes.Add(bytes)
	if step := roundUp(total) - roundUp(total-bytes); step > 0 {
		m.Account.Add(step)
	}
}

// Release reverses Add.
func (m *Meter) Release(bytes int64) {
	total := m.bytes.Add(-bytes)
	if step := roundUp(total+bytes) - roundUp(total); step > 0 {
		m.Account.Release(step)
	}
}

// ReleaseAll releases the meter's count. No Release of the same bytes may follow.
func (m *Meter) ReleaseAll() { m.Account.Release(roundUp(m.bytes.Swap(0))) }

func roundUp(bytes int64) int64 { return (bytes + meterStep - 1) &^ (meterStep - 1) }
