package draw

import (
	"bytes"
	"context"
	"encoding/xml"
	"errors"
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/spexio/spex/internal/lts/ltsfile"
)

func TestWrap(t *testing.T) {
	for _, tc := range []struct {
		text string
		want []string
	}{
		{"", []string{""}},
		{"paid", []string{"paid"}},
		{"waiting for payment", []string{"waiting for", "payment"}},
		{"waiting_for_payment", []string{"waiting_for_", "payment"}},
		{"Donaudampfschifffahrt", []string{"Donaudampfsc", "hifffahrt"}},
		{"one two three four five six seven", []string{"one two", "three four …"}},
		{"等待付款", []string{"等待付款"}},
	} {
		if got := wrap(tc.text, 12, 2); !slices.Equal(got, tc.want) {
			t.Errorf("%q is broken into %q, want %q", tc.text, got, tc.want)
		}
	}
}

func chartOf(t *testing.T, aut string) Chart {
	t.Helper()
	s, err := ltsfile.Read("x.aut", strings.NewReader(aut), ltsfile.AUT, ltsfile.Options{})
	if err != nil {
		t.Fatal(err)
	}
	return FromSystem(s)
}

func TestFromSystem(t *testing.T) {
	c := chartOf(t, "des (0,4,3)\n(0,\"a\",1)\n(0,\"b\",1)\n(0,i,2)\n(1,\"c\",1)\n")
	if c.Initial != 0 || len(c.States) != 3 || c.States[1].Final || !c.States[2].Final {
		t.Errorf("%+v", c)
	}
	var moves []string
	for _, m := range c.Moves {
		moves = append(moves, c.States[m.From].Name+">"+c.States[m.To].Name+" "+strings.Join(m.Actions, "+"))
	}
	slices.Sort(moves)
	if want := []string{"0>1 a+b", "0>2 τ", "1>1 c"}; !slices.Equal(moves, want) {
		t.Errorf("moves %q, want %q", moves, want)
	}
}

// Names are only ever text, and the document is well formed.
func TestSVGEscapesNames(t *testing.T) {
	hostile := "</text><script>alert(1)</script>&\x1b[31m\u202e"
	c := Chart{Initial: 0, States: []State{{Name: hostile}, {Name: "b", Final: true}}, Moves: []Move{{From: 0, To: 1, Actions: []string{`"` + hostile}, Mark: Violates}}}
	d, err := Draw(context.Background(), c)
	if err != nil {
		t.Fatal(err)
	}
	var out bytes.Buffer
	if err := d.WriteSVG(&out, hostile); err != nil {
		t.Fatal(err)
	}
	names := map[string]int{}
	for dec := xml.NewDecoder(&out); ; {
		token, err := dec.Token()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			t.Fatal(err)
		}
		switch token := token.(type) {
		case xml.StartElement:
			names[token.Name.Local]++
		case xml.CharData:
			if strings.ContainsAny(string(token), "\x1b\u202e") {
				t.Errorf("control characters in %q", token)
			}
		}
	}
	if names["script"] > 0 || names["rect"] != 2 || names["circle"] != 1 || names["path"] != 3 {
		t.Errorf("elements %v", names)
	}
}

func TestActionNamedAsItsState(t *testing.T) {
	c := Chart{Initial: -1, States: []State{{Name: "pay"}, {Name: "ship"}}, Moves: []Move{{From: 0, To: 1, Actions: []string{"ship"}}, {From: 1, To: 0, Actions: []string{"undo"}}}}
	d, err := Draw(context.Background(), c)
	if err != nil {
		t.Fatal(err)
	}
	if len(d.Labels[0]) != 0 || !slices.Equal(d.Labels[1], []string{"undo"}) {
		t.Errorf("labels %q", d.Labels)
	}
}
