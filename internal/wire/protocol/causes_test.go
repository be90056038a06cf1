package protocol

import (
	"reflect"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/spexio/spex/internal/spec"
)

func TestHeader(t *testing.T) {
	for _, tt := range []struct {
		name, before string
		list         []Causes
		want         string
	}{
		{"nothing", "", nil, ""},
		{"one step", "", []Causes{{"default", "order-17", []string{"payment-9"}}}, "spex=order-17%3Dpayment-9"},
		{"beside others", "user=ann;ttl=3 , region=eu", []Causes{{"default", "o", []string{"a", "b"}}}, "user=ann;ttl=3,region=eu,spex=o%3Da%26o%3Db"},
		{"in place of the old ones", "spex=o=old,user=ann", []Causes{{"default", "o", []string{"new"}}}, "user=ann,spex=o%3Dnew"},
		{"nothing any more", "spex=o=old", nil, ""},
		{"the last first", "", []Causes{{"default", "o", []string{"a"}}, {"default", "p", []string{"b"}}}, "spex=p%3Db%26o%3Da"},
		{"another namespace", "", []Causes{{"shop", "o", []string{"a"}}}, "spex=shop%2Fo%3Da"},
		{"signs of our own", "", []Causes{{"a/b", "x=y&z", []string{"50% +1, \"é\""}}}, "spex=a%252Fb%2Fx%253Dy%2526z%3D50%2525%2520%252B1%252C%2520%2522%25C3%25A9%2522"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			got := WriteCauses(tt.before, tt.list)
			if got != tt.want {
				t.Fatalf("got  %s\nwant %s", got, tt.want)
			}
			if back := ParseCauses(got); !reflect.DeepEqual(back, tt.list) {
				t.Errorf("read back as %q", back)
			}
		})
	}
}

func TestForeignHeaders(t *testing.T) {
	one := []Causes{{"default", "o=1", []string{"a"}}}
	for header, want := range map[string][]Causes{
		"":                            nil,
		"spex":                        nil,
		"spex=":                       nil,
		"spex=o":                      nil,
		"spex=o=":                     nil,
		"spex==a":                     nil,
		"spex=/o=a":                   nil,
		"spex=%zz=a":                  nil,
		"spex=o=a%250Ab":              nil, // a line break is no request id
		"spexy=o=a":                   nil,
		"x=1, spex = o%253D1=a ;ttl=": one,
		// A program that does not know Spex may encode the whole value again.
		"spex=o%253D1%3Da":          one,
		"spex=o%253D1=a&o%253D1=a":  one,
		"spex=o%253D1=a&%zz=1&b":    nil,
		"spex=o%253D1=a&=,spex=&&=": one,
	} {
		if got := ParseCauses(header); !reflect.DeepEqual(got, want) {
			t.Errorf("%s: got %q, want %q", header, got, want)
		}
	}
}

// TestRoom: a header never exceeds the length that other programs must forward, and keeps
// the last steps.
func TestRoom(t *testing.T) {
	var list []Causes
	for i := range 100 {
		list = append(list, Causes{"default", strings.Repeat("i", 500) + string(rune('a'+i%26)), []string{strings.Repeat("r", 120)}})
	}
	got := ParseCauses(WriteCauses("", list))
	if len(got) != 6 || !reflect.DeepEqual(got[5], list[99]) {
		t.Errorf("%d instances, the last %q", len(got), got[len(got)-1].ID)
	}
	others := "x=" + strings.Repeat("y", 7500)
	if got := WriteCauses(others, list); len(got) > maxHeader || len(ParseCauses(got)) != 1 || !strings.HasPrefix(got, others) {
		t.Errorf("%d bytes with %d causes", len(got), len(ParseCauses(got)))
	}
	if got := WriteCauses(others+strings.Repeat("y", 2000), list); len(ParseCauses(got)) != 0 {
		t.Error("causes were added to a header that is too long already")
	}
}

func FuzzHeader(f *testing.F) {
	f.Add("user=ann,spex=o=a&shop/p=b;ttl=1", "default", "o", "a")
	f.Add("spex=%2525", "a/b", "x=&,", "\x7f%é")
	f.Fuzz(func(t *testing.T, header, namespace, id, request string) {
		for _, of := range ParseCauses(header) {
			if spec.CheckIdentifier("id", of.ID) != nil || len(of.Requests) == 0 || len(of.Requests) > MaxCauses {
				t.Errorf("%q was read from %q", of, header)
			}
		}
		if namespace == "" || !utf8.ValidString(namespace) || spec.CheckIdentifier("id", id) != nil || request == "" || spec.CheckRequestID("", request) != nil {
			return
		}
		list := []Causes{{namespace, id, []string{request}}}
		if got := WriteCauses(header, list); len(got) > len(header)+1 && !reflect.DeepEqual(ParseCauses(got), list) && len(header) < 1000 && len(namespace) < 128 {
			t.Errorf("%q in %q was read back as %q", list, got, ParseCauses(got))
		}
	})
}
