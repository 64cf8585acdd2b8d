package ops

// OffsetsKept is how many stored offsets a stream remembers, as documented in docs/operate/streams.md.
const OffsetsKept = 65_536

// OffsetEviction returns steps that fill a stream's stored offsets exactly, and steps that then store one more.
// The offset that has been unchanged longest is not the one that was stored first.
func OffsetEviction(program int) (fill, overflow []Step) {
	const refreshed, oldest = "offset-a", "offset-b"
	fill = []Step{
		{Op: StoreOffset, Name: refreshed},
		{Op: StoreOffset, Name: oldest},
		{Op: StoreOffset, Name: refreshed},
		{Op: StoreMany, Count: OffsetsKept - 2},
		{Op: QueryOffset, Name: oldest},
	}
	overflow = []Step{
		{Op: StoreOffset, Name: "offset-c"},
		{Op: QueryOffset, Name: oldest},
		{Op: QueryOffset, Name: refreshed},
	}

	for _, steps := range [][]Step{fill, overflow} {
		for i := range steps {
			steps[i].Program, steps[i].Node = program, i
		}
	}
	return fill, overflow
}
