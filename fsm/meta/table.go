package meta

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"iter"
	"slices"
	"sort"

	"warren/internal/cow"
	"warren/internal/fields"
	"warren/mq"
)

// tree is an ordered map. Copies share their nodes. It has no methods, for the reason given at cow.SetField.
type tree[T any] struct{ items cow.SetField[treeItem] }

// treeItem is a key and its value. It is not generic, so that all trees share the code of one B-tree.
type treeItem struct {
	key   []byte
	value any
}

func sizeOf[T any](t *tree[T]) int { return cow.Of(&t.items).Len() }

// isSameTree reports whether two frozen trees are copies with no write in between.
func isSameTree[T any](t, other *tree[T]) bool { return cow.Of(&t.items).Same(cow.Of(&other.items)) }

func lookUp[T any](t *tree[T], key []byte) (T, bool) {
	item, ok := cow.Of(&t.items).Search(func(item treeItem) int { return bytes.Compare(item.key, key) })
	value, _ := item.value.(T) // the zero value for a key that is absent
	return value, ok
}

// valuesOf returns the values whose keys have a prefix, in the order of the keys.
func valuesOf[T any](t *tree[T], prefix []byte) iter.Seq[T] {
	return func(yield func(T) bool) {
		for item := range cow.Of(&t.items).From(treeItem{key: prefix}) {
			if !bytes.HasPrefix(item.key, prefix) || !yield(item.value.(T)) {
				return
			}
		}
	}
}

// countKeys returns how many keys have a prefix, without visiting them.
func countKeys[T any](t *tree[T], prefix []byte) int {
	compare := func(i int) int {
		key := cow.Of(&t.items).At(i).key
		return bytes.Compare(key[:min(len(key), len(prefix))], prefix)
	}
	return sort.Search(sizeOf(t), func(i int) bool { return compare(i) > 0 }) - sort.Search(sizeOf(t), func(i int) bool { return compare(i) >= 0 })
}

// table is a writable tree. A write copies any nodes that it shares with a frozen tree.
type table[T any] struct {
	tree[T]
	edit *cow.Edit // for the writes since the last freeze
	// onEdit, if set, receives each change, with the zero value for a key that is absent.
	onEdit func(old, next T)
}

func newTable[T any]() table[T] {
	return tableFromTree(tree[T]{cow.NewSetField(func(a, b treeItem) int { return bytes.Compare(a.key, b.key) })})
}

// tableFromTree returns a table with the contents of t. Writes to it do not affect t.
func tableFromTree[T any](t tree[T]) table[T] { return table[T]{tree: t} }

// freeze returns a tree that later writes do not change.
func (t *table[T]) freeze() tree[T] {
	t.edit = nil
	return t.tree
}

func (t *table[T]) currentEdit() *cow.Edit {
	if t.edit == nil {
		t.edit = new(cow.Edit)
	}
	return t.edit
}

func (t *table[T]) get(key []byte) (T, bool)         { return lookUp(&t.tree, key) }
func (t *table[T]) values(prefix []byte) iter.Seq[T] { return valuesOf(&t.tree, prefix) }

// put sets the value of a key, which the caller must not change afterwards.
func (t *table[T]) put(key []byte, v T) {
	var old T
	if t.onEdit != nil {
		old, _ = t.get(key)
	}
	cow.Of(&t.items).Put(t.currentEdit(), treeItem{key, v})
	if t.onEdit != nil {
		t.onEdit(old, v)
	}
}

func (t *table[T]) delete(key []byte) {
	old, existed := t.get(key)
	if !existed {
		return
	}
	cow.Of(&t.items).Delete(t.currentEdit(), treeItem{key: key})
	if t.onEdit != nil {
		var none T
		t.onEdit(old, none)
	}
}

// hasPrefix reports whether any key has the prefix.
func (t *table[T]) hasPrefix(prefix []byte) bool {
	for range t.values(prefix) {
		return true
	}
	return false
}

// list returns a copy of the values whose keys have a prefix, so that the caller may modify the table while
// it iterates.
func (t *table[T]) list(prefix []byte) []T { return slices.Collect(t.values(prefix)) }

// Keys consist of length-prefixed strings, so that adjacent names are unambiguous, and big-endian numbers. A
// final name has no length prefix, so that names sort alphabetically.

func nameKey(vhost, name string) []byte {
	return append(fields.AppendString(make([]byte, 0, 2+len(vhost)+len(name)), vhost), name...)
}

func vhostPrefix(vhost string) []byte { return fields.AppendString(nil, vhost) }

func numberKey(n uint64) []byte { return binary.BigEndian.AppendUint64(nil, n) }

func permissionKey(user, vhost string) []byte { return nameKey(user, vhost) }

func sourcePrefix(vhost, source string) []byte {
	return fields.AppendString(fields.AppendString(nil, vhost), source)
}

func destinationPrefix(vhost, destination string, toExchange bool) []byte {
	return fields.AppendString(fields.AppendBool(fields.AppendString(nil, vhost), toExchange), destination)
}

// sourceKey returns a binding's key in the index by source. Bindings to queues sort first.
func sourceKey(b *Binding) []byte {
	k := fields.AppendBool(sourcePrefix(b.VHost, b.Source), b.ToExchange)
	return appendTable(fields.AppendString(fields.AppendString(k, b.Destination), b.Key), b.Args)
}

// destinationKey returns a binding's key in the index by destination.
func destinationKey(b *Binding) []byte {
	k := destinationPrefix(b.VHost, b.Destination, b.ToExchange)
	return appendTable(fields.AppendString(fields.AppendString(k, b.Source), b.Key), b.Args)
}

// queueSetItem is an item of a queueSet, which is ordered by group and ID, or by ID only. Unlike a table, a
// queueSet does not allocate its keys.
type queueSetItem struct {
	group mq.GroupID // 0 in a set by ID only
	id    mq.QueueID
	queue *Queue
}

type queueSet = cow.SetField[queueSetItem]

func newQueueSet() queueSet {
	return cow.NewSetField(func(a, b queueSetItem) int {
		if a.group != b.group {
			return cmp.Compare(a.group, b.group)
		}
		return cmp.Compare(a.id, b.id)
	})
}

// queuesOf iterates over the queues of a group in ID order.
func queuesOf(queues *queueSet, g mq.GroupID) iter.Seq[*Queue] {
	return func(yield func(*Queue) bool) {
		for q := range cow.Of(queues).From(queueSetItem{group: g}) {
			if q.group != g || !yield(q.queue) {
				return
			}
		}
	}
}
