package dispatch

import "warren/internal/ordered"

// standbyList orders the attached consumers of a single-active-consumer queue by descending priority, then
// oldest first.
type standbyList struct {
	levels ordered.Map[int32, *ordered.Map[uint64, int32]] // holders by inverted priority and attach order
}

func (s *standbyList) add(h *holder, i int32) {
	level, ok := s.levels.Get(^h.Priority)
	if !ok {
		level = new(ordered.Map[uint64, int32])
		s.levels.Set(^h.Priority, level)
	}
	level.Set(h.attachOrder, i)
}

func (s *standbyList) remove(h *holder) {
	if level, ok := s.levels.Get(^h.Priority); ok && level.Delete(h.attachOrder) && level.Len() == 0 {
		s.levels.Delete(^h.Priority)
	}
}

// first returns the index of the preferred consumer's holder, or noHolder if the list is empty.
func (s *standbyList) first() int32 {
	_, level, ok := s.levels.First()
	if !ok {
		return noHolder
	}
	_, i, _ := level.First()
	return i
}
