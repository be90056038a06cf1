package jsonrecords

import (
	"encoding/json"
	"fmt"
	"reflect"
	"strings"
	"testing"
)

var manyKeys = func() (members string) {
	for i := range 60 {
		members += fmt.Sprintf(`"k%d":0,`, i)
	}
	return members
}()

var equalKeys = []struct{ name, in, want string }{
	{"a child logger", `{"status":"pending","id":1,"status":"shipped"}`, `{"id":1,"status":"shipped"}`},
	{"three times, with blanks", `{ "a" : 1 , "a" : 2 ,"a" : null }`, `{ "a" : null }`},
	{"an object replaces an object", `{"o":{"a":1,"a":2},"o":{"b":3}}`, `{"o":{"b":3}}`},
	{"within a list", `{"l":[{"a":1,"a":2},{"a":3}],"a":4}`, `{"l":[{"a":2},{"a":3}],"a":4}`},
	{"written in two ways", `{"\u0061":1,"a":2}`, `{"a":2}`},
	{"text that looks like keys", `{"a":"\\","b":"\"a\":{","c":["a","}"]}`, `{"a":"\\","b":"\"a\":{","c":["a","}"]}`},
	{"many keys", `{"a":1,` + manyKeys + `"a":2}`, `{` + manyKeys + `"a":2}`},
}

func TestLastOfEqualKeysCounts(t *testing.T) {
	for _, c := range equalKeys {
		if got := Value(c.in).Resolved(); string(got) != c.want {
			t.Errorf("%s: got %s, want %s", c.name, got, c.want)
		}
	}
}

func TestKeysWithDotsArePaths(t *testing.T) {
	for in, want := range map[Value]Value{
		`{"o.id":1,"o.x":2}`:             `{"o.id":1,"o.x":2,"o":{"id":1}}`,
		`{"o":{"n":0},"o.id":1}`:         `{"o.id":1,"o":{"n":0,"id":1}}`,
		`{"o.id":1,"o":{"id":2}}`:        `{"o.id":1,"o":{"id":2}}`,
		`{"o":"text","o.id":1}`:          `{"o":"text","o.id":1}`,
		`{"a":{"b.c":1},"o.identity":2}`: `{"o.identity":2,"a":{"b.c":1,"b":{"c":1}}}`,
	} {
		if got := in.Resolved([]string{"o", "id"}, []string{"a", "b", "c"}); got != want {
			t.Errorf("%s: got %s, want %s", in, got, want)
		}
	}
}

// FuzzResolved compares with the standard library, which also takes the last of equal keys.
func FuzzResolved(f *testing.F) {
	for _, c := range equalKeys {
		f.Add(c.in)
	}
	f.Fuzz(func(t *testing.T, in string) {
		v, err := Parse(in)
		var want, got any
		if err != nil || json.Unmarshal([]byte(in), &want) != nil || strings.Contains(strings.ToLower(in), `\ud`) { // they differ on half a surrogate pair
			return
		}
		resolved := v.Resolved()
		if err := json.Unmarshal([]byte(resolved), &got); err != nil || !reflect.DeepEqual(got, want) {
			t.Fatalf("%s: %v", resolved, err)
		}
		seen := map[string]bool{}
		for key, value := range resolved.All() {
			if got := resolved.Get(PathOf(key)); seen[key] || got != value {
				t.Fatalf("%s has %q twice, or as %s", resolved, key, got)
			}
			seen[key] = true
		}
	})
}
