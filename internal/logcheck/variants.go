package logcheck

// Limits of variants.
const (
	maxVariantBytes = 16 << 10
	maxVariantsSize = 8 << 20
)

// variants has the sequences of steps that the shard found to be ok. Without rules and deadlines, nothing else of a case decides
// that, and most cases of a log share a few of them. A nil value has none, and takes none.
type variants struct {
	known map[string]struct{}
	size  int
	// last is the key of the plan in the last call of has. It is empty if that plan cannot be kept.
	last []byte
}

// has reports whether the steps of a plan are known to be ok.
func (v *variants) has(p *Plan) bool {
	if v == nil {
		return false
	}
	key := append(append(v.last[:0], byte(oneIf(p.Start.Adopted))), p.Start.State...)
	if v.last = key[:0]; !storable(p.Start.Time) {
		return false
	}
	for i, s := range p.Steps {
		if len(key) > maxVariantBytes || !storable(p.EventOf(i).Time) {
			return false
		}
		for _, name := range [...]string{s.From, s.Action, s.To} {
			key = append(append(key, 0xff), name...) // no name has this byte: names are UTF-8
		}
	}
	v.last = key
	_, known := v.known[string(key)]
	return known
}

// addLast adds the plan of the last call of has.
func (v *variants) addLast() {
	const overhead = 64 // of an element of the map
	if v != nil && len(v.last) > 0 && v.size < maxVariantsSize {
		v.known[string(v.last)], v.size = struct{}{}, v.size+len(v.last)+overhead
	}
}
