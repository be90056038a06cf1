package jsonrecords

import (
	"cmp"
	"slices"
	"strings"

	"github.com/tidwall/gjson"
)

// Resolved returns an object as it is meant, which is v itself for most. Of equal keys only the last remains: loggers such as
// pino and zap rely on that. And if the object has one of the paths only with dots in a key, as in {"order.id":7}, it gets it
// as nested objects too.
func (v Value) Resolved(paths ...[]string) Value {
	hidden, dotted := scanKeys(string(v))
	if len(hidden) > 0 {
		v = v.without(hidden)
	}
	if dotted && len(paths) > 0 {
		v = v.nested(paths)
	}
	return v
}

// span is a part of a text.
type span struct{ from, to int }

// member is where a member of an object begins, with its key.
type member struct {
	key string
	at  int
}

// scanKeys returns the members that a later one with the same key hides, and whether any key has a dot. It runs for every
// record, so it allocates nothing for usual ones.
func scanKeys(text string) (hidden []span, dotted bool) {
	// open has the members of the objects that have not ended, and starts the first of each.
	open, starts := make([]member, 0, 32), make([]int, 0, 8)
	for i := 0; i < len(text); i++ {
		switch text[i] {
		case '{':
			starts = append(starts, len(open))
		case '}':
			start := starts[len(starts)-1]
			hidden = appendHidden(hidden, open[start:])
			open, starts = open[:start], starts[:len(starts)-1]
		case '"':
			key, end := keyAt(text, i)
			next := skipSpace(text, end+1)
			if text[next] != ':' { // an element of an array
				i = end
				continue
			}
			open, dotted = append(open, member{key, i}), dotted || strings.IndexByte(key, '.') >= 0
			if i = skipSpace(text, next+1) - 1; text[i+1] == '"' {
				i = endOfString(text, i+1)
			}
		}
	}
	return hidden, dotted
}

// appendHidden appends those members of one object whose key comes again.
func appendHidden(hidden []span, members []member) []span {
	const few = 48
	var last map[string]int
	if len(members) > few {
		last = make(map[string]int, len(members))
		for i, m := range members {
			last[m.key] = i
		}
	}
	for i, m := range members {
		again := last != nil && last[m.key] > i
		for k := i + 1; last == nil && !again && k < len(members); k++ {
			again = members[k].key == m.key
		}
		if again {
			hidden = append(hidden, span{m.at, members[i+1].at})
		}
	}
	return hidden
}

// without cuts out parts, some of which may lie within others.
func (v Value) without(parts []span) Value {
	slices.SortFunc(parts, func(a, b span) int { return cmp.Compare(a.from, b.from) })
	kept, at := make([]byte, 0, len(v)), 0
	for _, part := range parts {
		if part.from >= at {
			kept, at = append(kept, v[at:part.from]...), part.to
		}
	}
	return Value(append(kept, v[at:]...))
}

func (v Value) nested(paths [][]string) Value {
	result := v
	for dotted, leaf := range v.Leaves() {
		for _, keys := range paths {
			if spells(dotted, keys) {
				result = result.with(keys, leaf)
			}
		}
	}
	return result
}

// spells reports whether a dotted path consists of the keys.
func spells(dotted []byte, keys []string) bool {
	for i, key := range keys {
		if len(dotted) < len(key) || string(dotted[:len(key)]) != key {
			return false
		}
		if dotted = dotted[len(key):]; len(dotted) == 0 || dotted[0] != '.' {
			return len(dotted) == 0 && i == len(keys)-1
		}
		dotted = dotted[1:]
	}
	return false
}

// with returns v with a leaf at a path, unless it has a value there or on the way there.
func (v Value) with(keys []string, leaf Value) Value {
	if len(keys) == 0 {
		return cmp.Or(v, leaf)
	}
	if v = cmp.Or(v, "{}"); v.Kind() != Object {
		return v
	}
	old := v.Get(PathOf(keys[0]))
	changed := old.with(keys[1:], leaf)
	if changed == old {
		return v
	}
	if v = v.With(keys[0], changed); old != "" {
		v = v.Resolved()
	}
	return v
}

// With returns an object with one more member at its end.
func (v Value) With(key string, value Value) Value {
	return merged(v, "{"+quoted(key)+":"+value+"}")
}

// merged returns an object with the members of both.
func merged(first, second Value) Value {
	switch {
	case strings.TrimLeft(string(first[1:]), space) == "}":
		return second
	case strings.TrimLeft(string(second[1:]), space) == "}":
		return first
	}
	return first[:len(first)-1] + "," + second[1:]
}

func quoted(text string) Value { return Value(gjson.AppendJSONString(nil, text)) }
