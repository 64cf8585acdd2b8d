package meta

// Current is a View that was known to be current when it was obtained: it included every change that had been
// acknowledged to a client by then.
//
// A node's own View can be arbitrarily old. After a restart it is the last snapshot, and replay then passes
// through every View in between. A function that acts irreversibly on the metadata therefore takes a Current:
// for example, one that removes a message, a queue or a replica, changes a group's members, captures a
// backup, or accepts a login.
//
// A Current gives no guarantee about later changes. Obtain one for each decision, after the event that the
// decision is about, and do not store it.
type Current struct{ view *View }

// Certify wraps a View that the caller has verified to be current. Only broker/metadata can verify that, with
// a lease or a ReadIndex request, so the checks in internal/tidy reject all other callers except tests.
func Certify(v *View) Current { return Current{v} }

// View returns the metadata. It is nil for the zero Current.
func (c Current) View() *View { return c.view }

// PastAttempt returns a relocation attempt number (see Leaving) that is lower than the number of any attempt
// that begins after this View.
func (c Current) PastAttempt() uint64 { return c.view.index << 12 }
