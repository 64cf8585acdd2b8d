package meta

import (
	"fmt"
	"iter"
	"strconv"
	"strings"

	"warren/internal/fields"
	"warren/mq"
)

// An incarnation may declare, bind and delete its exclusive queues with generated names outside the log, while it has a
// Reservation. Nodes add these unlogged changes to their Views with WithUnlogged, and Release logs the ones that
// are still in effect. Both use applyUnlogged, so a Release leaves the View as it was. Package
// broker/metadata/unlogged has the protocol.
//
// A reservation also records the exchanges that are deleted while it lasts. A change that names one of them is
// void, so it never attaches to a later exchange or vhost of the same name.
//
// Both are stored as settings, so the snapshot format is unchanged.
const (
	reservationPrefix     = "reservation/"
	deletedExchangePrefix = "deleted_in_reservation/"
)

// GeneratedPrefix, followed by a hyphen, starts the default name of a server-named queue. Clients cannot choose
// such a name.
const GeneratedPrefix = "amq.gen"

// ReservedIDs is the number of queue IDs in a Reservation.
const ReservedIDs = 512

// Reservation is a range of queue IDs that an incarnation assigns itself. An incarnation has at most one.
type Reservation struct {
	Owner  mq.IncarnationID
	Number uint64     // chosen by the owner, and higher for each reservation
	First  mq.QueueID // the first of ReservedIDs serials of the entry that has the Reserve
}

// Has reports whether id is one of the reserved IDs.
func (r Reservation) Has(id mq.QueueID) bool { return r.First <= id && id < r.First+ReservedIDs }

// Unlogged is a change to a queue of a Reservation. Op is a QueueDeclare, Bind, Unbind or QueueDelete.
type Unlogged struct {
	Queue mq.QueueID
	Op    Op
}

type (
	// Reserve begins a Reservation. It has no effect if the incarnation has ended or has a reservation with
	// the same or a higher Number, or if the entry has too few unused serials.
	Reserve struct {
		Owner  mq.IncarnationID
		Number uint64
	}
	// Release applies the changes of a Reservation and ends it. It has no effect if that has ended.
	Release struct {
		Owner   mq.IncarnationID
		Number  uint64
		Changes []Unlogged
	}
)

func (Reserve) code() opcode { return opReserve }
func (Release) code() opcode { return opRelease }

func (o Reserve) layout(c *fields.Codec) Op {
	c.Uint(&o.Owner)
	c.Uint(&o.Number)
	return o
}

func (o Release) layout(c *fields.Codec) Op {
	c.Uint(&o.Owner)
	c.Uint(&o.Number)
	c.List(&o.Changes, (*Unlogged).layout)
	return o
}

// AppendTo appends the change in the form that ParseUnlogged reads.
func (c Unlogged) AppendTo(dst []byte) []byte { return fields.Encode(dst, c.layout) }

// ParseUnlogged reads what Unlogged.AppendTo wrote.
func ParseUnlogged(b []byte) (Unlogged, error) {
	d := fields.Read(b)
	c := decodeRecord[Unlogged](&d)
	return *c, d.Done()
}

func (c *Unlogged) layout(codec *fields.Codec) {
	codec.Uint(&c.Queue)
	if !codec.IsDecoding() {
		codec.Byte(new(c.Op.code()))
		c.Op.layout(codec)
		return
	}

	var code opcode
	switch codec.Byte(&code); code {
	case opQueueDeclare, opQueueDelete, opBind, opUnbind:
		c.Op = blankOp(code).layout(codec)
	default:
		codec.Require(false)
	}
}

func reservationKey(owner mq.IncarnationID) []byte {
	return strconv.AppendUint([]byte(reservationPrefix), uint64(owner), 10)
}

func deletedExchangesKey(owner mq.IncarnationID) []byte {
	return append(strconv.AppendUint([]byte(deletedExchangePrefix), uint64(owner), 10), '/')
}

func deletedExchangeKey(owner mq.IncarnationID, vhost, name string) []byte {
	return append(deletedExchangesKey(owner), nameKey(vhost, name)...)
}

func parseReservation(s *Setting) Reservation {
	parse := func(text string) uint64 {
		n, _ := strconv.ParseUint(text, 10, 64) // only reserve writes these settings
		return n
	}
	number, first, _ := strings.Cut(s.Value, " ")
	return Reservation{mq.IncarnationID(parse(s.Name[len(reservationPrefix):])), parse(number), mq.QueueID(parse(first))}
}

func findReservation(settings tree[*Setting], owner mq.IncarnationID) (Reservation, bool) {
	if s := findRecord(settings, reservationKey(owner)); s != nil {
		return parseReservation(s), true
	}
	return Reservation{}, false
}

// Reservation returns the reservation of an incarnation, and whether it has one.
func (v *View) Reservation(owner mq.IncarnationID) (Reservation, bool) {
	return findReservation(v.settings, owner)
}

// Reservations iterates over the reservations of all incarnations.
func (v *View) Reservations() iter.Seq[Reservation] {
	return func(yield func(Reservation) bool) {
		for s := range valuesOf(&v.settings, []byte(reservationPrefix)) {
			if !yield(parseReservation(s)) {
				return
			}
		}
	}
}

// ReservationOf returns the reservation of a queue that is not in the log yet. q may be nil.
func (v *View) ReservationOf(q *Queue) (r Reservation, unlogged bool) {
	if q == nil || !q.Exclusive {
		return r, false
	}
	r, ok := v.Reservation(q.Owner)
	return r, ok && r.Has(q.ID)
}

func (s *State) reserve(op Reserve) Result {
	_, live := s.incarnationIDs.get(numberKey(uint64(op.Owner)))
	old, exists := findReservation(s.settings.tree, op.Owner)
	if !live || exists && old.Number >= op.Number || s.unusedSerial+ReservedIDs > (s.index+1)<<12 {
		return Result{Value: false}
	}
	key := reservationKey(op.Owner)
	s.settings.put(key, &Setting{string(key), fmt.Sprintf("%d %d", op.Number, s.unusedSerial)})
	s.unusedSerial += ReservedIDs
	return Result{Value: true}
}

func (s *State) release(op Release) Result {
	r, ok := findReservation(s.settings.tree, op.Owner)
	if !ok || r.Number != op.Number {
		return Result{Value: false}
	}
	defer s.ReportEdits(s.reportsEdits)
	s.ReportEdits(false) // the owner has reported them
	for _, c := range op.Changes {
		s.applyUnlogged(r, c)
	}
	s.endReservation(op.Owner)
	return Result{Value: true}
}

func (s *State) endReservation(owner mq.IncarnationID) {
	s.settings.delete(reservationKey(owner))
	for _, deleted := range s.settings.list(deletedExchangesKey(owner)) {
		s.settings.delete([]byte(deleted.Name))
	}
}

// recordDeletedExchange records the deletion of an exchange in every reservation.
func (s *State) recordDeletedExchange(x *Exchange) {
	for _, setting := range s.settings.list([]byte(reservationPrefix)) {
		key := deletedExchangeKey(parseReservation(setting).Owner, x.VHost, x.Name)
		s.settings.put(key, &Setting{Name: string(key)})
	}
}

// applyUnlogged applies one change of r. The result has an error if the change is void, or is one that must be
// logged.
func (s *State) applyUnlogged(r Reservation, c Unlogged) Result {
	q := s.queueByID(c.Queue)
	isDestination := func(b *Binding) bool {
		return q != nil && !b.ToExchange && b.VHost == q.VHost && b.Destination == q.Name
	}
	if !r.Has(c.Queue) {
		return errResult(errNotUnlogged)
	}
	switch op := c.Op.(type) {
	case QueueDeclare:
		_, taken := s.queues.get(nameKey(op.VHost, op.Name))
		x, ok := s.exchanges.get(nameKey(op.VHost, "")) // see VHostIsNewer
		if q == nil && !taken && ok && x.Version < uint64(r.First) && op.Owner == r.Owner && op.Exclusive {
			return s.queueDeclare(op, c.Queue)
		}
	case Bind:
		// The bindings of an auto-delete exchange decide when it is deleted, so they are all logged.
		x, ok := s.exchanges.get(nameKey(op.VHost, op.Source))
		_, deleted := s.settings.get(deletedExchangeKey(r.Owner, op.VHost, op.Source))
		if isDestination(&op.Binding) && ok && !deleted && !x.AutoDelete {
			return s.bind(&op.Binding)
		}
	case Unbind:
		if isDestination(&op.Binding) {
			return s.unbind(&op.Binding)
		}
	case QueueDelete:
		return s.queueDelete(QueueDelete{IfID: c.Queue})
	}
	return errResult(errNotUnlogged)
}

var errNotUnlogged = mq.Errorf(mq.InternalError, "the change cannot be made outside the metadata log")

// WithUnlogged returns v with unlogged changes of r, which must be a reservation of v. It also returns their
// effects and the result of the last one. If reportEdits is set, the effects include Edited changes by author.
//
// The new View has the same Index, and its exchanges keep their Version. It must not be stored in a snapshot.
func (v *View) WithUnlogged(r Reservation, changes []Unlogged, reportEdits bool, author string) (_ *View, effects []Change, last Result) {
	s := stateFromView(v)
	s.revision, s.author = v.revision+1, author
	s.ReportEdits(reportEdits)
	for _, c := range changes {
		last = s.applyUnlogged(r, c)
	}
	return s.View(), s.changes, last
}

// IsNewerThan reports whether v has more entries than other, or else more unlogged changes. Both must be Views
// of one node.
func (v *View) IsNewerThan(other *View) bool {
	return v.index > other.index || v.index == other.index && v.revision > other.revision
}
