package eventlog

import (
	"bytes"
	"strings"

	"github.com/spexio/spex/internal/logs/xmlscan"
)

// xesValues has the values of the wanted attributes of a trace or an event. For messages, it also has the
// keys of all attributes.
type xesValues struct {
	wanted []string
	values [][]byte
	has    []bool
	all    []byte // the keys of all attributes, each after a zero byte
	// others has the attributes that are not wanted, if keepsOthers is set.
	others      map[string]string
	keepsOthers bool
	// leftOut is the first key in the log for which others had no room.
	leftOut string
}

// want sets the keys of the wanted attributes. Their places are the arguments of get and bytes.
func (v *xesValues) want(keys ...string) {
	v.wanted, v.values, v.has = keys, make([][]byte, len(keys)), make([]bool, len(keys))
}

// reset removes all values.
func (v *xesValues) reset() {
	v.all = v.all[:0]
	clear(v.has)
	clear(v.others)
}

// take records the key of an attribute, and also its value if the key is wanted. attrs are those of its
// element. The caller skips attributes within attributes, since they do not belong to the trace or event.
func (v *xesValues) take(attrs []xmlscan.Attr) {
	var key, value []byte
	valued := false
	for _, a := range attrs {
		switch string(a.Name) {
		case "key":
			key = a.Value
		case "value":
			value, valued = a.Value, true
		}
	}
	if len(key) == 0 {
		return
	}
	v.all = append(append(v.all, 0), key...)
	if !valued {
		return
	}
	other := v.keepsOthers
	for i, w := range v.wanted {
		if string(key) == w {
			v.values[i], v.has[i], other = append(v.values[i][:0], value...), true, false
		}
	}
	if other {
		v.takeOther(key, value)
	}
}

// bytes returns a value; it is valid until the next reset. ok is false if there is none.
func (v *xesValues) bytes(i int) (value []byte, ok bool) {
	if !v.has[i] {
		return nil, false
	}
	return v.values[i], true
}

// get returns a value as a string.
func (v *xesValues) get(i int) (value string, ok bool) {
	b, ok := v.bytes(i)
	return string(b), ok
}

// keys returns the keys of all attributes.
func (v *xesValues) keys() []string {
	if len(v.all) == 0 {
		return nil
	}
	return strings.Split(string(bytes.Clone(v.all[1:])), "\x00")
}

// key returns the identifier of a case that first and n values from a place on make up, or the key of one that is missing.
func (v *xesValues) key(first string, from, n int) (id, lacking string) {
	parts := []string{first}
	for i := from; i < from+n; i++ {
		part, _ := v.get(i)
		if part == "" {
			return "", v.wanted[i]
		}
		parts = append(parts, part)
	}
	return joinKey(parts), ""
}
