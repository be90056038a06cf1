package xmlscan

import (
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"
	"testing/iotest"
	"unicode/utf8"
)

var errTooLong = errors.New("too long")

// scanAll writes down what the scanner reads: beginnings with their attributes and lines, and ends.
func scanAll(r io.Reader) (string, error) {
	var out strings.Builder
	s := New(r, Limits{Token: 1 << 20, TooLong: errTooLong, Comments: 1 << 20})
	for {
		token, err := s.Next()
		switch {
		case errors.Is(err, io.EOF):
			return out.String(), nil
		case err != nil:
			return out.String(), err
		case token == End:
			out.WriteString("/ ")
			continue
		}
		fmt.Fprintf(&out, "%s@%d", s.Name, s.Line)
		for _, a := range s.Attrs {
			fmt.Fprintf(&out, " %s=%q", a.Name, a.Value)
		}
		out.WriteString(" ")
	}
}

// decodeAll is scanAll with encoding/xml.
func decodeAll(text string) (string, error) {
	var out strings.Builder
	d := xml.NewDecoder(strings.NewReader(text))
	d.CharsetReader = func(_ string, in io.Reader) (io.Reader, error) { return in, nil }
	for {
		token, err := d.Token()
		if errors.Is(err, io.EOF) {
			return out.String(), nil
		}
		if err != nil {
			return out.String(), err
		}
		switch t := token.(type) {
		case xml.StartElement:
			line, _ := d.InputPos()
			fmt.Fprintf(&out, "%s@%d", t.Name.Local, line)
			for _, a := range t.Attr {
				fmt.Fprintf(&out, " %s=%q", a.Name.Local, a.Value)
			}
			out.WriteString(" ")
		case xml.EndElement:
			out.WriteString("/ ")
		}
	}
}

var xmlSamples = []string{
	`<a/>`, `<a b="1" c='2'/>`, "<a\n b = \"x\ty\" >\n<c></c >\n</a>\n", `<p:a xmlns:p="u" p:b="1"><p:c/></p:a>`, `<a b="&lt;&amp;&#65;&#x42;&quot;&apos;&gt;"/>`,
	"<?xml version=\"1.0\"?><!-- c - c --><!DOCTYPE a [<!ENTITY b \"<c>\"> <!-- > --> ]><a>text &amp; <![CDATA[ <x> ]] & ]]></a>", "<a b=\"1\r\n2\r3\"/>\r\n", `<ä é="ü"/>`,
	`<a>`, `<a></b>`, `</a>`, `<a b/>`, `<a b=c/>`, `<a b="<"/>`, `<a b="&x;"/>`, `<a b="&lt"/>`, `<a b="1"`, `<a`, `<`, `<a>]]></a>`, `<a>&</a>`, `<!-- -- -->`, `<!-x>`, `<![CDATA`, `<![x]>`, `<1/>`, `< a/>`,
	`<a:b:c/>`, `<a: :b="1"/>`, "<a>\x00</a>", "<a b=\"\x01\"/>", "<a b=\"\xff\"/>", "<a>\xff</a>", `<a/ >`, `<a/><b/>`, `x<a/>y`, `<a b="]]>"/>`, `<!>>`, `<!"><a/>`, `<a b="1"c="2"/>`, `<a></a b>`, `<??>`, `<?a?>`, `<?a ??>`,
	`<a b="&#xD800;&#55357;"/>`, `<a b="&#0;"/>`, `<a b="&#x110000;"/>`, "\ufeff<a/>", "",
}

// compareXML checks that the scanner reads a text as encoding/xml does, whatever the size of the reads.
func compareXML(t *testing.T, text string) {
	got, err := scanAll(strings.NewReader(text))
	small, errSmall := scanAll(iotest.OneByteReader(strings.NewReader(text)))
	if small != got || (err == nil) != (errSmall == nil) {
		t.Fatalf("%q\nat once       %s%v\nbyte by byte  %s%v", text, got, err, small, errSmall)
	}
	want, wantErr := decodeAll(text)
	if wantErr != nil && strings.Contains(wantErr.Error(), "unsupported version") {
		return // XES may be XML 1.1
	}
	if wantErr != nil && strings.Contains(wantErr.Error(), "invalid XML name") && strings.ContainsFunc(text, func(r rune) bool { return r >= utf8.RuneSelf }) {
		return // the scanner allows more letters in names
	}
	if (err == nil) != (wantErr == nil) {
		t.Fatalf("%q\ngot  %s%v\nwant %s%v", text, got, err, want, wantErr)
	}
	if got != want {
		t.Fatalf("%q\ngot  %s%v\nwant %s%v", text, got, err, want, wantErr)
	}
}

func TestXMLScanner(t *testing.T) {
	for _, text := range xmlSamples {
		compareXML(t, text)
	}
}

func TestLimits(t *testing.T) {
	first := func(text string) error {
		_, err := New(iotest.OneByteReader(strings.NewReader(text)), Limits{Token: 100, TooLong: errTooLong, Comments: 2}).Next()
		return err
	}
	long := strings.Repeat("x", 200)
	for _, text := range []string{long + "<a/>", "<" + long + "/>"} {
		if err := first(text); !errors.Is(err, errTooLong) {
			t.Errorf("%q: %v", text, err)
		}
	}
	if err := first("<!-- --><?a?><a/>"); err != nil {
		t.Errorf("two comments: %v", err)
	}
	var syntax *Error
	if err := first("<!-- --><?a?><!-- --><a/>"); !errors.As(err, &syntax) {
		t.Errorf("three comments: %v", err)
	}
}

// FuzzXMLScanner compares the scanner with encoding/xml.
func FuzzXMLScanner(f *testing.F) {
	for _, text := range xmlSamples {
		f.Add(text)
	}
	f.Add(`<?xml version="1.0" encoding="UTF-8"?>
<log xes.version="1.0" xmlns="http://www.xes-standard.org/">
<trace><string key="concept:name" value="1"/><event><string key="concept:name" value="A"/><date key="time:timestamp" value="2024-01-01T00:00:00.000+02:00"/></event></trace>
</log>
`)
	f.Fuzz(compareXML)
}
